internal import Primitives

/// The texts of the unsubscribe page in one language. All but the English ones are machine-translated, as `note` tells the reader.
struct PageWords {
    let language, leave, leaveAll, undo, left, back, retry, sender, list, allLists, note: String

    /// The language that an `Accept-Language` field prefers (RFC 9110 §12.5.4), or else English.
    static func best(for accepted: String) -> PageWords {
        var best = (words: all[0], weight: 0.0)
        for item in accepted.lowercased().split(bytes: ",") {
            let parts = item.split(bytes: ";").map { $0.trimmingScalars { $0 == " " || $0 == "\t" } }
            let weight = parts.last?.removing(prefix: "q=").map { Double($0) ?? 0 } ?? 1
            let language = parts.first?.split(bytes: "-").first
            if weight > best.weight, let words = all.first(where: { $0.language == language }) {
                best = (words, weight)
            }
        }
        return best.words
    }

    private static let all = [
        PageWords(
            language: "en", leave: "Unsubscribe", leaveAll: "Unsubscribe from all lists", undo: "Undo",
            left: "You are unsubscribed", back: "You are subscribed again",
            retry: "Not confirmed. Please reload this page in a minute", sender: "Sender", list: "Mailing list",
            allLists: "All lists of this sender", note: ""),
        PageWords(
            language: "de", leave: "Abmelden", leaveAll: "Von allen Listen abmelden", undo: "Rückgängig",
            left: "Sie sind abgemeldet", back: "Sie sind wieder angemeldet",
            retry: "Nicht bestätigt. Bitte laden Sie diese Seite in einer Minute neu", sender: "Absender",
            list: "Verteiler", allLists: "Alle Listen dieses Absenders", note: "Maschinell übersetzt."),
        PageWords(
            language: "es", leave: "Darse de baja", leaveAll: "Darse de baja de todas las listas", undo: "Deshacer",
            left: "Se ha dado de baja", back: "Se ha suscrito de nuevo",
            retry: "Sin confirmar. Vuelva a cargar esta página en un minuto", sender: "Remitente",
            list: "Lista de correo", allLists: "Todas las listas de este remitente", note: "Traducción automática."),
        PageWords(
            language: "fr", leave: "Se désabonner", leaveAll: "Se désabonner de toutes les listes", undo: "Annuler",
            left: "Votre désabonnement est confirmé", back: "Votre abonnement est rétabli",
            retry: "Non confirmé. Rechargez cette page dans une minute", sender: "Expéditeur",
            list: "Liste de diffusion", allLists: "Toutes les listes de cet expéditeur", note: "Traduction automatique."
        ),
        PageWords(
            language: "it", leave: "Annulla l’iscrizione", leaveAll: "Annulla l’iscrizione a tutte le liste",
            undo: "Ripristina", left: "Iscrizione annullata", back: "Iscrizione ripristinata",
            retry: "Non confermato. Ricarica questa pagina tra un minuto", sender: "Mittente", list: "Mailing list",
            allLists: "Tutte le liste di questo mittente", note: "Traduzione automatica."),
        PageWords(
            language: "ja", leave: "配信を停止", leaveAll: "すべての配信を停止", undo: "元に戻す", left: "配信を停止しました", back: "配信を再開しました",
            retry: "確認できませんでした。1分後にページを再読み込みしてください", sender: "送信者", list: "配信リスト", allLists: "この送信者のすべてのリスト",
            note: "このページは機械翻訳です。"),
        PageWords(
            language: "nl", leave: "Afmelden", leaveAll: "Afmelden voor alle lijsten", undo: "Ongedaan maken",
            left: "U bent afgemeld", back: "U bent weer aangemeld",
            retry: "Niet bevestigd. Laad deze pagina over een minuut opnieuw", sender: "Afzender", list: "Mailinglijst",
            allLists: "Alle lijsten van deze afzender", note: "Automatisch vertaald."),
        PageWords(
            language: "pl", leave: "Wypisz się", leaveAll: "Wypisz się ze wszystkich list", undo: "Cofnij",
            left: "Subskrypcja została anulowana", back: "Subskrypcja została przywrócona",
            retry: "Nie potwierdzono. Odśwież tę stronę za minutę", sender: "Nadawca", list: "Lista mailingowa",
            allLists: "Wszystkie listy tego nadawcy", note: "Tłumaczenie maszynowe."),
        PageWords(
            language: "pt", leave: "Cancelar inscrição", leaveAll: "Sair de todas as listas", undo: "Desfazer",
            left: "Inscrição cancelada", back: "Inscrição reativada",
            retry: "Não confirmado. Recarregue esta página daqui a um minuto", sender: "Remetente",
            list: "Lista de e-mails", allLists: "Todas as listas deste remetente", note: "Tradução automática."),
        PageWords(
            language: "ru", leave: "Отписаться", leaveAll: "Отписаться от всех рассылок", undo: "Отменить",
            left: "Вы отписались", back: "Вы снова подписаны", retry: "Не подтверждено. Обновите страницу через минуту",
            sender: "Отправитель", list: "Рассылка", allLists: "Все рассылки этого отправителя",
            note: "Машинный перевод."),
        PageWords(
            language: "zh", leave: "退订", leaveAll: "退订所有列表", undo: "撤销", left: "您已退订", back: "您已重新订阅",
            retry: "未能确认，请一分钟后刷新此页面", sender: "发件人", list: "邮件列表", allLists: "该发件人的所有列表", note: "本页面由机器翻译。"),
    ]
}
