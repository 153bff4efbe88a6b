"""What reading and copying a workbook costs, and whether other people's workbooks stay whole."""
