#!/usr/bin/env python3
"""Send the chosen answer of a question as an email.

Offer it as an effect, with `run = ["send-mail", "SUBJECT"]`. The server and the addresses come from
~/.config/waggle/mail.ini. The answer, which an agent wrote, becomes only the body, so it can add
neither a header nor a recipient.
"""

import configparser
import contextlib
import hashlib
import os
import smtplib
import ssl
import sys
from email.message import EmailMessage
from email.utils import formatdate
from pathlib import Path

NOTHING_HAPPENED = 75
"""The exit status after which waggle tries again. After any other failure, it asks a person."""
TIMEOUT_S = 60
FIRST_FAILURE_CODE = 400


def read_settings() -> configparser.SectionProxy:
    """Return the section `[mail]` of the settings."""
    parser = configparser.ConfigParser(interpolation=None)
    parser.read_string((Path.home() / ".config/waggle/mail.ini").read_text(encoding="utf-8"))
    return parser["mail"]


def build_message(settings: configparser.SectionProxy, subject: str) -> EmailMessage:
    """Return the message, whose id is the same for every attempt at one effect."""
    digest = hashlib.sha256(os.environ["WAGGLE_KEY"].encode()).hexdigest()
    message = EmailMessage()
    message["From"] = settings["from"]
    message["To"] = settings["to"]
    message["Subject"] = subject
    message["Date"] = formatdate(localtime=True)
    message["Message-ID"] = f"<{digest[:32]}@{message['From'].addresses[0].domain}>"
    text = Path(os.environ["WAGGLE_ANSWER_FILE"]).read_text(encoding="utf-8")
    # In base64, no line of the text can end the message or look like a command to the server.
    message.set_content(text, cte="base64")
    return message


def connect(settings: configparser.SectionProxy) -> smtplib.SMTP:
    """Log in to the server. The password is only sent encrypted, to a verified server."""
    server = smtplib.SMTP(settings["host"], int(settings["port"]), timeout=TIMEOUT_S)
    server.starttls(context=ssl.create_default_context())
    server.login(settings["user"], settings["password"])
    return server


def is_refusal(error: smtplib.SMTPException) -> bool:
    """Return whether the server said that it has not taken the message."""
    if isinstance(error, smtplib.SMTPDataError):
        return error.smtp_code >= FIRST_FAILURE_CODE
    return isinstance(error, (smtplib.SMTPSenderRefused, smtplib.SMTPRecipientsRefused))


def main(subject: str) -> int:
    """Send the message and return the exit status."""
    try:
        settings = read_settings()
        message = build_message(settings, subject)
        server = connect(settings)
    except (OSError, LookupError, ValueError) as error:
        print(f"nothing was sent: {type(error).__name__}: {error}", file=sys.stderr)
        return NOTHING_HAPPENED
    except configparser.Error:  # its message could quote the password, and waggle logs the output
        print("nothing was sent: mail.ini is not a valid INI file", file=sys.stderr)
        return NOTHING_HAPPENED
    try:
        refused = server.send_message(message)
    except smtplib.SMTPException as error:
        if not is_refusal(error):
            raise  # the server may have the message
        print(f"nothing was sent: the server refused it: {error}", file=sys.stderr)
        return NOTHING_HAPPENED
    with contextlib.suppress(OSError):  # the server has already accepted the message
        server.quit()
    print(f"sent, except to {', '.join(refused)}" if refused else "sent")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
