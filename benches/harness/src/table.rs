use comfy_table::{CellAlignment, Table, presets};

use crate::goal::short;
use crate::{Goal, Row};

type Figure = fn(&Row) -> Option<f64>;

/// Possible columns in order. Empty ones are omitted.
const COLUMNS: &[(&str, Figure)] = &[
    ("events", |row| row.figures.events.map(|events| events as f64)),
    ("transactions", |row| row.figures.transactions.map(|count| count as f64)),
    ("ops/s", |row| row.figures.ops_per_s),
    ("of etcd", |row| row.figures.of_etcd),
    ("of postgres", |row| row.figures.of_postgres),
    ("ns/op", |row| row.figures.ns_per_op),
    ("p50 µs", |row| row.figures.p50_us),
    ("p99 µs", |row| row.figures.p99_us),
    ("p99.9 µs", |row| row.figures.p999_us),
    ("max µs", |row| row.figures.max_us),
    ("cpu µs/op", |row| row.figures.cpu_us_per_op),
    ("client µs/op", |row| row.figures.client_cpu_us_per_op),
    ("allocs/op", |row| row.figures.allocs_per_op),
    ("bytes/op", |row| row.figures.bytes_per_op),
    ("effects/saga", |row| row.figures.effects_per_saga),
    ("at callees", |row| row.figures.callee_effects_per_saga),
    ("messages/op", |row| row.figures.messages_per_op),
    ("ms", |row| row.figures.ms),
    ("rss MB", |row| row.figures.rss_mb),
    ("MB", |row| row.figures.mb),
    ("s", |row| row.figures.seconds),
    ("cpu s", |row| row.figures.cpu_seconds),
    ("own cpu s", |row| row.figures.own_cpu_seconds),
    ("code bytes", |row| row.figures.code_bytes.map(|bytes| bytes as f64)),
    ("crates", |row| row.figures.crates.map(|crates| crates as f64)),
    ("failed", |row| row.figures.failed.map(|failed| failed as f64)),
    ("lost", |row| row.figures.lost.map(|lost| lost as f64)),
    ("doubled", |row| row.figures.doubled.map(|doubled| doubled as f64)),
];

/// Formats the rows as a table.
pub(crate) fn table(rows: &[Row], goals: &[Goal]) -> Table {
    let columns: Vec<_> =
        COLUMNS.iter().filter(|(_, figure)| rows.iter().any(|row| figure(row).is_some())).collect();
    let has_clients = rows.iter().any(|row| row.clients.is_some());
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    let mut header = vec!["case".to_owned(), "subject".to_owned()];
    header.extend(has_clients.then(|| "clients".to_owned()));
    header.extend(columns.iter().map(|(name, _)| (*name).to_owned()));
    header.extend(["spread".to_owned(), "goal".to_owned()]);
    let numbers = 2..header.len() - 1;
    table.set_header(header);
    for row in rows {
        let mut cells = vec![
            row.case.clone(),
            format!("{} {}", row.subject, row.settings).trim_end().to_owned(),
        ];
        let number = |value: Option<f64>| value.map(short).unwrap_or_default();
        if has_clients {
            cells.push(number(row.clients.map(|clients| clients as f64)));
        }
        cells.extend(columns.iter().map(|(_, figure)| number(figure(row))));
        cells.push(format!("{:.0} %", row.spread * 100.0));
        cells.push(verdicts(row, goals));
        table.add_row(cells);
    }
    for place in numbers {
        if let Some(column) = table.column_mut(place) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table
}

fn verdicts(row: &Row, goals: &[Goal]) -> String {
    let own = goals.iter().filter(|goal| {
        goal.case == row.case && goal.subject == row.subject && goal.clients == row.clients
    });
    own.map(Goal::text).collect::<Vec<_>>().join("; ")
}
