internal import Primitives

/// The texts of the unsubscribe page in one language. All but the English ones are machine-translated, as
/// `translationNote` tells the reader.
struct UnsubscribePageStrings {
    let language, unsubscribe, unsubscribeAll, undo, unsubscribed, resubscribed, retry, sender, list, allLists,
        translationNote: String

    /// The language that an `Accept-Language` field prefers (RFC 9110 §12.5.4), or else English.
    static func bestMatch(for accepted: String) -> UnsubscribePageStrings {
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
        UnsubscribePageStrings(
            language: "en", unsubscribe: "Unsubscribe", unsubscribeAll: "Unsubscribe from all lists", undo: "Undo",
            unsubscribed: "You are unsubscribed", resubscribed: "You are subscribed again",
            retry: "Not confirmed. Please reload this page in a minute", sender: "Sender", list: "Mailing list",
            allLists: "All lists of this sender", translationNote: ""),
        UnsubscribePageStrings(
            language: "de", unsubscribe: "Abmelden", unsubscribeAll: "Von allen Listen abmelden", undo: "Rückgängig",
            unsubscribed: "Sie sind abgemeldet", resubscribed: "Sie sind wieder angemeldet",
            retry: "Nicht bestätigt. Bitte laden Sie diese Seite in einer Minute neu", sender: "Absender",
            list: "Verteiler", allLists: "Alle Listen dieses Absenders", translationNote: "Maschinell übersetzt."),
        UnsubscribePageStrings(
            language: "es", unsubscribe: "Darse de baja", unsubscribeAll: "Darse de baja de todas las listas",
            undo: "Deshacer",
            unsubscribed: "Se ha dado de baja", resubscribed: "Se ha suscrito de nuevo",
            retry: "Sin confirmar. Vuelva a cargar esta página en un minuto", sender: "Remitente",
            list: "Lista de correo", allLists: "Todas las listas de este remitente",
            translationNote: "Traducción automática."),
        UnsubscribePageStrings(
            language: "fr", unsubscribe: "Se désabonner", unsubscribeAll: "Se désabonner de toutes les listes",
            undo: "Annuler",
            unsubscribed: "Votre désabonnement est confirmé", resubscribed: "Votre abonnement est rétabli",
            retry: "Non confirmé. Rechargez cette page dans une minute", sender: "Expéditeur",
            list: "Liste de diffusion", allLists: "Toutes les listes de cet expéditeur",
            translationNote: "Traduction automatique."
        ),
        UnsubscribePageStrings(
            language: "it", unsubscribe: "Annulla l’iscrizione",
            unsubscribeAll: "Annulla l’iscrizione a tutte le liste",
            undo: "Ripristina", unsubscribed: "Iscrizione annullata", resubscribed: "Iscrizione ripristinata",
            retry: "Non confermato. Ricarica questa pagina tra un minuto", sender: "Mittente", list: "Mailing list",
            allLists: "Tutte le liste di questo mittente", translationNote: "Traduzione automatica."),
        UnsubscribePageStrings(
            language: "ja", unsubscribe: "配信を停止", unsubscribeAll: "すべての配信を停止", undo: "元に戻す", unsubscribed: "配信を停止しました",
            resubscribed: "配信を再開しました",
            retry: "確認できませんでした。1分後にページを再読み込みしてください", sender: "送信者", list: "配信リスト", allLists: "この送信者のすべてのリスト",
            translationNote: "このページは機械翻訳です。"),
        UnsubscribePageStrings(
            language: "nl", unsubscribe: "Afmelden", unsubscribeAll: "Afmelden voor alle lijsten",
            undo: "Ongedaan maken",
            unsubscribed: "U bent afgemeld", resubscribed: "U bent weer aangemeld",
            retry: "Niet bevestigd. Laad deze pagina over een minuut opnieuw", sender: "Afzender", list: "Mailinglijst",
            allLists: "Alle lijsten van deze afzender", translationNote: "Automatisch vertaald."),
        UnsubscribePageStrings(
            language: "pl", unsubscribe: "Wypisz się", unsubscribeAll: "Wypisz się ze wszystkich list", undo: "Cofnij",
            unsubscribed: "Subskrypcja została anulowana", resubscribed: "Subskrypcja została przywrócona",
            retry: "Nie potwierdzono. Odśwież tę stronę za minutę", sender: "Nadawca", list: "Lista mailingowa",
            allLists: "Wszystkie listy tego nadawcy", translationNote: "Tłumaczenie maszynowe."),
        UnsubscribePageStrings(
            language: "pt", unsubscribe: "Cancelar inscrição", unsubscribeAll: "Sair de todas as listas",
            undo: "Desfazer",
            unsubscribed: "Inscrição cancelada", resubscribed: "Inscrição reativada",
            retry: "Não confirmado. Recarregue esta página daqui a um minuto", sender: "Remetente",
            list: "Lista de e-mails", allLists: "Todas as listas deste remetente",
            translationNote: "Tradução automática."),
        UnsubscribePageStrings(
            language: "ru", unsubscribe: "Отписаться", unsubscribeAll: "Отписаться от всех рассылок", undo: "Отменить",
            unsubscribed: "Вы отписались", resubscribed: "Вы снова подписаны",
            retry: "Не подтверждено. Обновите страницу через минуту",
            sender: "Отправитель", list: "Рассылка", allLists: "Все рассылки этого отправителя",
            translationNote: "Машинный перевод."),
        UnsubscribePageStrings(
            language: "zh", unsubscribe: "退订", unsubscribeAll: "退订所有列表", undo: "撤销", unsubscribed: "您已退订",
            resubscribed: "您已重新订阅",
            retry: "未能确认，请一分钟后刷新此页面", sender: "发件人", list: "邮件列表", allLists: "该发件人的所有列表", translationNote: "本页面由机器翻译。"),
    ]
}
