"""Submits mail to a node that may crash on it."""

import smtplib

from support import connect

SECRET = "words that no crash record may contain"


def smtp(node, to, body=SECRET):
    """Returns the reply code, or 0 if the connection fails."""
    try:
        with connect(node) as client:
            client.sendmail("shop@example.com", [to], f"Subject: {to}\r\n\r\n{body}\r\n")
        return 250
    except smtplib.SMTPResponseException as error:
        return error.smtp_code
    except OSError:
        return 0
