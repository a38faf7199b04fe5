internal import Primitives

/// A set of words or stems, written as `FileTable.normalizedName` spells them: in lower case, without spaces and punctuation.
struct WordSet: ExpressibleByStringLiteral {
    private let all: Set<String>

    init(stringLiteral text: String) { all = Set(text.split(whereSeparator: \.isWhitespace).map(String.init)) }

    func has(_ word: String) -> Bool { all.contains(word) }
    func hasAny(of words: [String]) -> Bool { words.contains(where: all.contains) }

    func anyWordOccurs(in text: String) -> Bool { all.contains { text.contains(bytes: $0) } }
    func containsPrefixOf(_ text: String) -> Bool { all.contains { text.hasPrefix(bytes: $0) } }

    static func ~= (words: WordSet, word: String) -> Bool { words.has(word) }
}

/// The vocabulary of consent in other services' exports and in spreadsheets (`importing.md`, 'Consent').
extension WordSet {
    // MARK: Values

    static let yes: WordSet = """
        true t yes y 1 on x checked ✓ ✔ ✅ ☑ wahr ja j oui vrai sí si sì verdadero vero sim verdadeiro waar sant kyllä tak
        prawda ano áno igen da evet ya jah jā taip ναι да так истина כן نعم بله हाँ ใช่ có はい 是 예 네
        """
    static let no: WordSet = """
        false f no n 0 off unchecked ☐ falsch nein non faux falso não nao nee onwaar nej nei falskt ei nie fałsz ne nem nu
        hayır tidak nē όχι нет ні не ложь לא لا خیر नहीं ไม่ không いいえ 否 아니요 아니오
        """
    static let nullValues: WordSet = "null none na nan nil"
    static let subscribed: WordSet = """
        subscribed optedin optin angemeldet abonniert abonné abonnée suscrito iscritto inscrito ingeschreven
        """
    static let unsubscribed: WordSet = """
        unsubscribed unsubscribe unsub optedout optout cleaned bounced hardbounce hardbounced complained complaint spam
        junk blocklisted blacklisted suppressed undeliverable donotemail donotmail donotcontact abgemeldet ausgetragen
        désabonné désabonnée désinscrit désinscrite desuscrito disiscritto descadastrado uitgeschreven afgemeld
        """
    static let neverSubscribed: WordSet = "neversubscribed nonsubscribed notsubscribed"
    /// The words in `activeStatuses`, `inactiveStatuses` and `pendingStatuses` also describe orders and accounts, so
    /// they count only in a consent column.
    static let activeStatuses: WordSet = """
        active confirmed enabled cold regular premium gifted trialed churning churned unpaid pastdue aktiv actif activo
        attivo ativo actief
        """
    static let inactiveStatuses: WordSet =
        "cancelled canceled inactive blocked removed deleted archived invalid bounce inaktiv"
    /// Beginnings of values that refuse something, such as `Do Not Allow`.
    static let refusalPrefixes: WordSet = """
        donot dont notallow disallow deny denied declin refus forbid withdr revok objected nomail noemail nocontact
        nobulk nopromo spamreport markedasspam reportedspam abgelehnt verweiger nichterlaub
        """
    static let pendingStatuses: WordSet =
        "pending unconfirmed unactivated validating needsattention paused transactional"

    // MARK: Headings

    /// Words that do not change the meaning of a heading.
    static let fillerHeadingWords: WordSet =
        "e email emails mail marketing newsletter newsletters is has to from of for all hs"
    static let timeHeadingWords: WordSet = "at on date time timestamp since am"
    static let updateHeadingWords: WordSet = "first last updated changed"
    static let optOutHeadings: WordSet = """
        unsubscribed unsubscribe unsubscription unsub optout optedout donot donotcontact blacklisted blocklisted
        suppressed abgemeldet désabonné désinscrit
        """
    static let optInHeadings: WordSet = "accepts optin optedin consent consented permission einwilligung consentement"
    static let statusHeadings: WordSet = """
        status subscriptionstatus subscriberstatus subscribertype consentstatus optinstatus statut
        """
    static let nonEmailChannelWords: WordSet = "sms whatsapp push phone call calls fax text cookie cookies"
    /// Heading words of columns that hold only metadata about consent, such as `OPTIN_IP`.
    static let metadataHeadingWords: WordSet =
        "ip url link token id source method campaign country tier name count rate"
    /// Heading words of Boolean and status columns that are unrelated to consent.
    static let nonConsentHeadingWords: WordSet = """
        is has vip test tax paid premium free plan tier trial customer member staff employee admin wholesale business
        company b2b student loyalty order orders purchases payment shipping lead marital total count number n id score
        rating points age children visits opens clicks opened clicked sent activity country cc language locale city
        note notes remarks comment comments
        region gender sex name size gmtoff dstoff kunde stammkunde land stadt ort anrede pays país ville город пол 性別 性别
        paese kraj země ülke страна 国 国家 국가 nationality herkunft
        """
    /// Stems that suggest that a Boolean column is about consent, even if its heading has a `nonConsentHeadingWords` word.
    static let mailingHeadingStems: WordSet = """
        mail contact kontakt market news promo offer send receiv activ abled valid confirm verif delet remov agree accept
        allow left cancel stop ban mute exclu dnc dnd paus archiv reach
        """
    /// Stems of headings under which a no in every row may forbid mail.
    static let permissionStems: WordSet = """
        mail contact kontakt market news promo offer send receiv agree accept allow reach touch update hear digest bulletin
        announce notif
        """
    /// Heading words of columns in which some rows share a phrase that describes them.
    static let descriptiveHeadingWords: WordSet = """
        tag tags group groups segment category label labels source campaign title role team department organization
        organisation address street state province county remark ticket discount coupon attending
        """
    static let interrogatives: WordSet = "how what which where when who why wie was welche wo woher comment quel quelle"
    static let statusStems: WordSet =
        "status statut stato estado état stav tila állapot durum статус состояние ステータス 状态 狀態 상태"
    /// Stems that suggest an opt-out, in a heading or a value.
    static let optOutStems: WordSet = """
        unsub optout optedout donotmail donotemail donotcontact donotsend nonewsletter nomarketing blacklist blocklist
        abgemeld abmeld abbestell widerruf widerspr keinewerbung keinnewsletter désabonn desabonn désinscri desinscri
        desuscri dadodebaja disiscri descadastr uitgeschr afgemeld afmeld avmeld avregistr avprenum wypisan rezygnac odhlá
        leiratkoz dezabon odjav отпис відпис απεγγρ 配信停止 配信解除 購読解除 退订 退訂 取消订阅 取消訂閱 수신거부
        ausgetragen werbeverbot 退会
        """
    /// Stems and words that suggest an opt-out in a date column's heading, or in a file's title.
    static let cancellationStems: WordSet = """
        remov withdr revok revoc cancel archiv delet deactiv disabl inactiv terminat exclu churn suppress bounce complain
        kündig kuendig gelöscht austritt verbot sperr résili supprim retrait annul elimin opgezegd verwijderd удал отказ
        解約 解除 停止 削除 注销 탈퇴 해지
        """
    static let cancellationWords: WordSet = "stop stopped left leave leaving quit banned blocked cleaned objected"
    /// Abbreviations of "do not contact", "do not disturb", "do not email" and "do not mail".
    static let doNotContactAbbreviations: WordSet = "dnc dnd dne dnm"
    /// Heading stems of date columns that do not record opt-outs.
    static let nonOptOutDateStems: WordSet = """
        birth geburt creat added join sign regist confirm optin consent subscri updat chang modif order purchas open click
        born anniversar seen login visit activity renew payment
        """
    /// Stems that suggest consent, in a heading.
    static let consentStems: WordSet = """
        subscri optin optedin consen permiss newsletter marketing mailinglist mailable suppress bounce complain spam
        bulkmail bulkemail mailpref contactpref communicationpref blocked quarantin donot gdpr dsgvo rgpd rodo lgpd kvkk
        einwillig einverst zustimm erlaub werbung sperr angemeld
        abon infolettre suscri boletín boletin publici baja iscri inscri privacy toestemming nieuwsbrief samtyck samtyk
        nyhetsbrev nyhedsbrev prenumer suostum uutiskirje markkinointi uudiskir nõusol zgod subskryp souhlas súhlas odběr
        hírlevél hozzájárul feliratkoz consimț pretplat privola izin izni onay bülten langganan persetujuan đăngký đồngý
        nhậntin подпис підпис соглас згод рассыл розсил абонам συγκατάθ συναίν εγγραφ הסכמ דיוור מנוי اشتراك مشترك موافق
        اشتراک सदस्यता सहमति ยินยอม ข่าวสาร 配信 購読 メルマガ 同意 受信 订阅 訂閱 수신 구독 동의
        """
}
