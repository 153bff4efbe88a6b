// Prints what Apache POI finds wrong with each given workbook, as "PATH<tab>PROBLEM".

import org.apache.poi.openxml4j.opc.OPCPackage;
import org.apache.poi.openxml4j.opc.PackageAccess;
import org.apache.poi.openxml4j.util.ZipSecureFile;
import org.apache.poi.xssf.usermodel.XSSFSheet;
import org.apache.poi.xssf.usermodel.XSSFTable;
import org.apache.poi.xssf.usermodel.XSSFWorkbook;
import org.apache.xmlbeans.XmlError;
import org.apache.xmlbeans.XmlObject;
import org.apache.xmlbeans.XmlOptions;
import org.openxmlformats.schemas.spreadsheetml.x2006.main.QueryTableDocument;
import org.openxmlformats.schemas.spreadsheetml.x2006.main.TableDocument;
import org.openxmlformats.schemas.spreadsheetml.x2006.main.WorkbookDocument;
import org.openxmlformats.schemas.spreadsheetml.x2006.main.WorksheetDocument;

void main(String[] paths) {
    ZipSecureFile.setMinInflateRatio(0);
    for (var path : paths) {
        var problems = new TreeSet<String>();
        try (var archive = OPCPackage.open(path, PackageAccess.READ)) {
            checkWorkbook(archive, problems);
        } catch (Exception error) {
            problems.add("cannot be opened: " + error.getClass().getName());
        }
        for (var problem : problems) {
            IO.println(path + "\t" + problem.replace('\n', ' '));
        }
    }
}

void checkWorkbook(OPCPackage archive, Set<String> problems) throws Exception {
    // Loading a workbook tidies its sheets, so each part is validated as it is in the file.
    for (var part : archive.getParts()) {
        var factory = switch (part.getContentType().replaceAll(".*spreadsheetml\\.", "")) {
            case "sheet.main+xml" -> WorkbookDocument.Factory;
            case "worksheet+xml" -> WorksheetDocument.Factory;
            case "table+xml" -> TableDocument.Factory;
            case "queryTable+xml" -> QueryTableDocument.Factory;
            default -> null;
        };
        if (factory != null) {
            // Excel itself writes these attributes, which the schema lacks. Each report is slow.
            var xml = new String(part.getInputStream().readAllBytes(), StandardCharsets.ISO_8859_1)
                .replaceAll("\\s(xml:space|x14ac:dyDescent)=\"[^\"]*\"", "");
            var data = new ByteArrayInputStream(xml.getBytes(StandardCharsets.ISO_8859_1));
            validate((XmlObject) factory.parse(data), problems);
        }
    }
    for (var sheet : new XSSFWorkbook(archive)) {
        for (var table : ((XSSFSheet) sheet).getTables()) {
            checkColumns(table, problems);
        }
    }
}

void validate(XmlObject element, Set<String> problems) {
    var errors = new ArrayList<XmlError>();
    element.validate(new XmlOptions().setErrorListener(errors));
    for (var error : errors) {
        problems.add(error.getMessage());
    }
}

// Excel takes a table for damaged unless its columns match the cells of its header.
void checkColumns(XSSFTable table, Set<String> problems) {
    var columns = table.getCTTable().getTableColumns().getTableColumnList();
    int left = table.getStartColIndex();
    if (columns.size() != table.getEndColIndex() - left + 1) {
        problems.add(table.getName() + " has another number of columns than its range");
    }
    var header = table.getXSSFSheet().getRow(table.getStartRowIndex());
    var names = new HashSet<String>();
    for (int index = 0; index < columns.size() && table.getHeaderRowCount() > 0; index++) {
        var name = columns.get(index).getName();
        var cell = header == null ? null : header.getCell(left + index);
        if (!names.add(name.toLowerCase()) || cell == null || !cell.toString().equals(name)) {
            problems.add(table.getName() + " has a misnamed column " + (index + 1));
        }
    }
}
