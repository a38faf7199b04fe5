#!/usr/bin/env python3
"""Real frameworks send through each provider's API, with only their URL and key changed."""

from helpers.framework_relay import FILE, SUBJECT, TEXT, relay
from support import command, equal, main
from tiers import declare

RECIPIENTS = ["ann@example.net", "bob@example.net", "hidden@example.net"]


def check_mail(mails, count, recipients=RECIPIENTS):
    equal(len(mails), count, "messages")
    for mail in mails:
        message = mail.parsed()
        equal(sorted(mail.recipients), recipients, "recipients")
        equal([defect for part in message.walk() for defect in part.defects], [], "MIME defects")
        names = [name.lower() for name in message]
        equal(len(names), len(set(names)), f"fields in {names}")
        equal([message[name] for name in ("Subject", "Reply-To", "X-Order", "Cc", "Bcc")],
              [SUBJECT, "help@example.com", "42", "bob@example.net", None], "header")
        equal([message[name].addresses[0].display_name for name in ("From", "To")], ["Bücher, Shop", "Änn"], "names")
        equal(message.get_body(("plain",)).get_content().split(), TEXT.split(), "text")
        equal(message.get_body(("html",)).get_content().strip(), "<b>42</b>", "HTML")
        equal([(part.get_filename(), part.get_content()) for part in message.walk() if part.is_attachment()],
              [(FILE, b"%PDF\0\xff")], "attachments")


@declare(needs="anymail")
def anymail():
    """django-anymail through all five providers, also with a suppressed recipient and merge data"""
    setup = """
        settings.configure(ANYMAIL={
            "SENDGRID_API_KEY": KEY, "SENDGRID_API_URL": URL + "/v3/", "SENDGRID_MERGE_FIELD_FORMAT": "-{}-",
            "MAILGUN_API_KEY": KEY, "MAILGUN_API_URL": URL + "/v3", "POSTMARK_SERVER_TOKEN": KEY,
            "POSTMARK_API_URL": URL, "RESEND_API_KEY": KEY, "RESEND_API_URL": URL,
            "AMAZON_SES_CLIENT_PARAMS": {"endpoint_url": URL, "aws_access_key_id": KEY_ID,
                                         "aws_secret_access_key": KEY, "region_name": "eu-west-1"}})
        from anymail.message import AnymailMessage
        def backend(name):
            return django.core.mail.get_connection(f"anymail.backends.{name}.EmailBackend")
    """
    everywhere = """
        for name in "sendgrid", "mailgun", "resend", "amazon_ses", "postmark":
            mail = message(AnymailMessage, connection=backend(name), tags=["order"], metadata={"order": 42})
            assert mail.send() == 1 and mail.anymail_status.message_id, name
    """
    with relay() as baton:
        check_mail(baton.django(setup + everywhere), 5)
        merged = baton.django(setup + """
        for name, text in ("sendgrid", "-n-"), ("mailgun", "%recipient.n%"):
            data = {"ann@example.net": {"n": "ann"}, "bob@example.net": {"n": "bob"}}
            AnymailMessage("Hi", text, "shop@example.com", list(data), merge_data=data, connection=backend(name)).send()
        """)
        equal(sorted((mail.recipients, mail.parsed().get_content().strip()) for mail in merged),
              [([f"{name}@example.net"], name) for name in ("ann", "ann", "bob", "bob")], "merged copies")
        command(baton.node, "suppressions", "add", "bob@example.net").check_returncode()
        check_mail(baton.django(setup + everywhere + """
        states = {address: one.status for address, one in mail.anymail_status.recipients.items()}
        assert states == {"ann@example.net": "sent", "bob@example.net": "rejected", "hidden@example.net": "sent"}
        """), 5, [RECIPIENTS[0], RECIPIENTS[2]])


@declare(needs="anymail")
def django_ses():
    """django-ses through both versions of SES, with its default quota check"""
    with relay() as baton:
        for is_v2 in False, True:
            check_mail(baton.django(f"""
                settings.configure(EMAIL_BACKEND="django_ses.SESBackend", USE_SES_V2={is_v2},
                                   AWS_SES_ACCESS_KEY_ID=KEY_ID, AWS_SES_SECRET_ACCESS_KEY=KEY,
                                   AWS_SES_REGION_ENDPOINT_URL=URL)
                assert message().send() == 1"""), 1)


@declare(needs="php symfony")
def symfony():
    """Symfony Mailer's six HTTP transports, over TLS"""
    code = r"""
        foreach (['Mailer', 'HttpClient'] as $name) require "/usr/share/php/Symfony/Component/$name/autoload.php";
        foreach (['Amazon', 'Mailgun', 'Postmark', 'Sendgrid'] as $name) {
            require "/usr/share/php/Symfony/Component/Mailer/Bridge/$name/autoload.php";
        }
        require '/usr/share/php/AsyncAws/Ses/autoload.php';
        use Symfony\Component\Mime\{Address, Email};
        [$key, $id, $host] = [urlencode(getenv('KEY')), getenv('KEY_ID'), 'localhost:' . getenv('PORT')];
        $client = Symfony\Component\HttpClient\HttpClient::create(['cafile' => getenv('PEM')]);
        foreach (["ses+https://$id:$key", "ses+api://$id:$key", "mailgun+api://$key:example.com",
                  "mailgun+https://$key:example.com", "postmark+api://$key", "sendgrid+api://$key"] as $start) {
            $mail = (new Email())->from(new Address('shop@example.com', 'Bücher, Shop'))
                ->to(new Address('ann@example.net', 'Änn'))->cc('bob@example.net')->bcc('hidden@example.net')
                ->replyTo('help@example.com')->subject(getenv('SUBJECT'))->text(getenv('TEXT'))->html('<b>42</b>')
                ->attach("%PDF\0\xff", getenv('FILE'), 'application/pdf');
            $mail->getHeaders()->addTextHeader('X-Order', '42');
            $sent = Symfony\Component\Mailer\Transport::fromDsn("$start@$host", null, $client)->send($mail);
            if (!$sent->getMessageId()) throw new Exception("$start: no id");
        }"""
    with relay(tls=True) as baton:
        check_mail(baton.run("php", "-r", code), 6)


@declare(needs="rails")
def rails():
    """Rails' Action Mailer with the Postmark gem"""
    code = r"""
        require 'action_mailer'
        require 'json'
        require 'postmark'
        ActionMailer::Base.add_delivery_method :postmark, Mail::Postmark,
          api_token: ENV['KEY'], host: '127.0.0.1', port: ENV['PORT'].to_i, secure: false
        ActionMailer::Base.delivery_method = :postmark
        class Orders < ActionMailer::Base
          def confirm
            attachments[ENV['FILE']] = "%PDF\0\xff".b
            headers['X-Order'] = '42'
            mail(from: '"Bücher, Shop" <shop@example.com>', to: 'Änn <ann@example.net>', cc: 'bob@example.net',
                 bcc: 'hidden@example.net', reply_to: 'help@example.com', subject: ENV['SUBJECT']) do |format|
              format.text { render plain: ENV['TEXT'] }
              format.html { render html: '<b>42</b>'.html_safe }
            end
          end
        end
        Orders.confirm.deliver_now"""
    with relay() as baton:
        check_mail(baton.run("ruby", "-e", code), 1)


if __name__ == "__main__":
    main(anymail, django_ses, symfony, rails)
