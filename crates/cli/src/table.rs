//! Fits tables to the terminal. It cuts nothing, and breaks lines only after spaces and commas.

use std::io::{self, IsTerminal};
use std::process::Command;

use comfy_table::{Cell, Row, Table};

/// The columns whose ids may have spaces and commas. Operators copy them, so they stay on one line.
const IDS: [&str; 8] = ["caller", "key", "name", "path", "principal", "stream", "target", "value"];

/// The text of a table whose cells have no line breaks: [`fitted`] in a terminal, and else [`aligned`].
pub(crate) fn of_rows(head: &[&str], rows: Vec<Vec<String>>) -> String {
    if !io::stdout().is_terminal() {
        return aligned(head, &rows);
    }
    let mut table = crate::output::table(head);
    for row in rows {
        table.add_row(row);
    }
    fitted(&table)
}

/// A line for each row. The last column is neither measured nor padded, since it may hold whole payloads.
fn aligned(head: &[&str], rows: &[Vec<String>]) -> String {
    let head: Vec<_> = head.iter().copied().map(str::to_owned).collect();
    let rows: Vec<_> = std::iter::once(&head).chain(rows).collect();
    let mut lines = vec![String::new(); rows.len()];
    for column in 0..head.len() {
        let is_last = column + 1 == head.len();
        let measure = |row: &&Vec<String>| if is_last { 0 } else { width_of(&row[column]) };
        let widths: Vec<_> = rows.iter().map(measure).collect();
        let widest = widths.iter().copied().max().unwrap_or_default();
        for ((line, row), width) in lines.iter_mut().zip(&rows).zip(widths) {
            line.extend([" ", row[column].as_str(), " "]);
            line.extend(std::iter::repeat_n(' ', widest - width));
        }
    }
    lines.join("\n")
}

/// The text of a table. In a terminal, the columns that do not fit become lines below their row.
pub(crate) fn fitted(table: &Table) -> String {
    let Some(width) = terminal_width() else { return table.to_string() };
    let widths: Vec<_> = table.column_max_content_widths().into_iter().map(usize::from).collect();
    let end = |columns: usize| widths[..columns].iter().sum::<usize>() + 2 * columns;
    let kept = (1..=widths.len()).rfind(|columns| end(*columns) <= width).unwrap_or(1);
    let cells = |row: &Row| row.cell_iter().map(Cell::content).collect::<Vec<_>>();
    let head = table.header().map(cells).unwrap_or_default();
    let mut lines = Vec::new();
    for (number, row) in table.header().into_iter().chain(table.row_iter()).enumerate() {
        let mut line = String::new();
        for (column, cell) in cells(row).iter().enumerate() {
            let name = head.get(column).map_or("note", String::as_str);
            let width = if IDS.contains(&name) { usize::MAX } else { width };
            if column < kept {
                line += &format!(" {cell} {}", " ".repeat(widths[column] - width_of(cell)));
            } else if widths.len() == 2 {
                line = wrapped(line + " ", cell, width);
            } else if number > 0 && !["", "-"].contains(&cell.as_str()) {
                line = line + "\n" + &wrapped(format!("   {name}: "), cell, width);
            }
        }
        lines.push(line);
    }
    lines.join("\n")
}

/// Appends `text` to `line`, and continues it on indented lines.
pub(crate) fn wrapped(mut line: String, text: &str, width: usize) -> String {
    let indent = width_of(&line);
    let mut column = indent;
    for word in text.replace('\n', " ").split_inclusive([' ', ',']) {
        if column > indent && column + width_of(word) > width {
            line = format!("{}\n{}", line.trim_end(), " ".repeat(indent));
            column = indent;
        }
        line += word;
        column += width_of(word);
    }
    line
}

/// A character may take two columns, or none.
fn width_of(text: &str) -> usize {
    usize::from(Table::new().add_row([text]).column_max_content_widths()[0]).min(text.len())
}

/// None if the output is not a terminal, or its width is unknown.
fn terminal_width() -> Option<usize> {
    let terminal = Some(io::stdout()).filter(IsTerminal::is_terminal)?;
    let number =
        |text: &str| text.split_whitespace().last()?.parse().ok().filter(|width| *width > 0);
    number(&std::env::var("COLUMNS").unwrap_or_default()).or_else(|| {
        let size = Command::new("stty").arg("size").stdin(terminal).output().ok()?;
        number(&String::from_utf8_lossy(&size.stdout))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_a_large_payload_stays_on_its_line() {
        let payload = "x".repeat(100_000);
        let rows =
            [vec!["茶茶茶".to_owned(), payload.clone()], vec![String::new(), "-".to_owned()]];
        let text = aligned(&["name", "data"], &rows);
        let lines: Vec<_> = text.lines().map(str::trim_end).collect();
        assert_eq!(lines, [" name    data", format!(" 茶茶茶  {payload}").as_str(), "         -"]);
    }
}
