"""A message with links to track."""

from email.message import EmailMessage

from helpers.service import ANN, HTML

SENDER = "shop@example.com"


def message(subject, html=HTML, **headers):
    mail = EmailMessage()
    mail["From"], mail["To"], mail["Subject"] = SENDER, ANN, subject
    for name, value in headers.items():
        mail[name.replace("_", "-")] = value
    mail.set_content("See https://example.com/text.")
    mail.add_alternative(html, subtype="html")
    return mail


def wire(mail):
    return mail.as_bytes(policy=mail.policy.clone(linesep="\r\n"))
