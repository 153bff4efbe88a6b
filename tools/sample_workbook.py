"""Write examples/tickets.xlsx, the workbook of the tutorial: `python -m tools.sample_workbook`."""

from __future__ import annotations

from datetime import date, datetime, timedelta
from pathlib import Path

import xlsxwriter

PATH = Path(__file__).parents[1] / "examples" / "tickets.xlsx"
KNOWN_TICKETS = (
    ("I was charged twice", "billing"),
    ("The app crashes on start", "support"),
    ("Can I get a quote for 50 seats?", "sales"),
    ("Where is my invoice?", "billing"),
    ("I cannot log in", "support"),
    ("My card was declined", "billing"),
)
OTHER_TICKETS = (
    "The export of my receipts fails",
    "Do you offer a quote for schools?",
    "I paid, but my account is still locked",
    "Please correct the address on my invoice",
    "The search finds nothing",
    "We need a quote for the enterprise plan",
    "Why was I charged after I cancelled?",
    "The password email never arrives",
    "Can the invoice show our VAT number?",
    "Uploads stop at 90 percent",
    "Please send a quote for two more offices",
    "I want to pay with another card",
    "The calendar shows the wrong time zone",
    "My invoice has the wrong currency",
    "Notifications arrive an hour late",
    "Is there a quote for non-profits?",
    "We were charged for a seat that we removed",
    "The mobile app logs me out every day",
    "Can I get one invoice for the whole year?",
    "Printing cuts off the last column",
    "Our quote has expired, can you renew it?",
    "The card on file belongs to a former colleague",
    "I deleted a project by mistake",
    "The invoice for March is missing",
    "Sync has been stuck since Monday",
    "Could you quote a three-year contract?",
    "I was charged more than the listed price",
    "The dashboard takes a minute to load",
    "Please send each invoice to our accountant",
    "Two-factor codes are rejected",
    "We would like a demo and a quote",
    "My bank blocked the card payment",
    "Shared links show an error",
    "The import skips rows with accents",
)
CHANNELS = ("email", "chat", "phone")
FIRST_DAY = date(2026, 3, 2)


def write_workbook(path: Path) -> None:
    """Write the tickets with a filter, and a second sheet with formulas and a chart."""
    tickets = [*KNOWN_TICKETS, *((text, "") for text in OTHER_TICKETS)]
    channels = [CHANNELS[index % 5 % len(CHANNELS)] for index in range(len(tickets))]
    with xlsxwriter.Workbook(path) as book:
        book.set_properties({"created": datetime.combine(FIRST_DAY, datetime.min.time())})
        bold = book.add_format({"bold": True})
        day = book.add_format({"num_format": "d mmm yyyy"})
        sheet = book.add_worksheet("Tickets")
        sheet.write_row(0, 0, ["received", "channel", "text", "team"], bold)
        for index, (text, team) in enumerate(tickets):
            sheet.write_datetime(index + 1, 0, FIRST_DAY + timedelta(days=index // 2), day)
            sheet.write_row(index + 1, 1, [channels[index], text, team])
        sheet.set_column("A:B", 12)
        sheet.set_column("C:C", 46)
        sheet.autofilter(0, 0, len(tickets), 3)
        summary = book.add_worksheet("Summary")
        summary.write_row(0, 0, ["channel", "tickets"], bold)
        for row, channel in enumerate(CHANNELS, 1):
            summary.write(row, 0, channel)
            formula = f"=COUNTIF(Tickets!B:B,A{row + 1})"
            summary.write_formula(row, 1, formula, None, channels.count(channel))
        chart = book.add_chart({"type": "bar"})
        chart.add_series({"categories": "=Summary!$A$2:$A$4", "values": "=Summary!$B$2:$B$4"})
        summary.insert_chart("D2", chart)


if __name__ == "__main__":
    write_workbook(PATH)
