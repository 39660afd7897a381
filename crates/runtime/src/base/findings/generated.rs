//! Checks the table, and the files that are generated from it. With `UPDATE_MANUAL`, the tests write those files.

use std::collections::BTreeSet;
use std::path::Path;

use super::code::{Declaration, Lifetime};
use super::table::DECLARATIONS;
use crate::{FindingClass, FindingCode};

/// The severity of the alert, the title in the dashboard, and the text in the manual.
pub(super) type Texts = (&'static str, &'static str, &'static str);

/// Each file is generated after the line that has this text.
const MARK: &str = "Generated from crates/runtime/src/base/findings/table.rs";

fn check_file(path: &str, generated: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
    let text = std::fs::read_to_string(&file).expect("the file is readable");
    let mark = text.find(MARK).expect("the file has the mark");
    let (head, rest) = text.split_at(mark + text[mark..].find('\n').expect("a whole line") + 1);
    if std::env::var_os("UPDATE_MANUAL").is_some() {
        return std::fs::write(file, format!("{head}{generated}")).expect("the file is writable");
    }
    assert!(
        rest == generated,
        "{path} is outdated: run `UPDATE_MANUAL=1 cargo xtask test runtime findings`"
    );
}

/// The class, the severity and the rows of each group of the table.
fn groups() -> impl Iterator<Item = (FindingClass, &'static str, &'static [Declaration])> {
    let groups = DECLARATIONS.chunk_by(|a, b| (a.class, a.texts.0) == (b.class, b.texts.0));
    groups.map(|rows| (rows[0].class, rows[0].texts.0, rows))
}

fn row_of_manual(row: &Declaration) -> String {
    let parameters = Vec::from_iter(row.parameters.iter().map(|(_, name)| format!("`{name}`")));
    let lasts = match row.lifetime {
        Lifetime::Cause => "",
        Lifetime::Day => "a day",
        Lifetime::Process => "until a restart",
    };
    format!("| `{}` | {} | {lasts} | {} |\n", row.code, parameters.join(", "), row.texts.2.trim())
}

/// A rule for the codes that `operator` selects from `rows`. The wait lets a release or a retry end a finding.
fn rule(name: &str, severity: &str, operator: &str, rows: &[Declaration]) -> String {
    let codes = Vec::from_iter(rows.iter().map(|row| row.code)).join("|");
    let series = format!(r#"catga_findings{{code{operator}"{codes}"}}"#);
    let (expression, subject) = match name {
        // For each node: while a release drains one after another, some node is always not ready.
        "NotReady" => (format!("{series} > 0"), "instance"),
        // For the cluster: findings move with the leader, and the next one needs time to notice them.
        _ => (
            format!("max without (instance, pod) ({series}) > 0\n        keep_firing_for: 5m"),
            "job",
        ),
    };
    let name = if severity == "info" { "Notice" } else { name };
    format!(
        r#"      - alert: Catga{name}
        expr: {expression}
        for: 3m
        labels:
          severity: {severity}
        annotations:
          summary: "{{{{ $labels.{subject} }}}} has the finding {{{{ $labels.code }}}}. `catga status` says where and why."
"#
    )
}

#[test]
fn the_manual_lists_each_finding() {
    let mut tables = String::new();
    for (class, severity, rows) in groups() {
        let heading = match class {
            _ if severity == "info" => "Notices",
            FindingClass::NotReady => "Not ready",
            FindingClass::NeedsOperator => "Needs an operator",
            FindingClass::NeedsProgrammer => "Needs a programmer",
        };
        tables += &format!("\n### {heading}: {severity}\n\n");
        tables += "| code | parameters | lasts | meaning |\n|---|---|---|---|\n";
        tables.extend(rows.iter().map(row_of_manual));
    }
    check_file("docs/operate/health.md", &tables);
}

#[test]
fn each_finding_has_an_alert() {
    let rules =
        groups().map(|(class, severity, rows)| rule(&format!("{class:?}"), severity, "=~", rows));
    let others = rule("OtherFinding", "warning", "!~", DECLARATIONS);
    check_file(
        "deploy/monitoring/prometheus-alerts.yml",
        &String::from_iter(rules.chain([others])),
    );
}

#[test]
fn the_dashboard_knows_each_finding() {
    let mut list = "export const FINDINGS = [\n".to_owned();
    for Declaration { code, class, texts: (severity, title, _), .. } in DECLARATIONS {
        let class = class.as_str();
        list += &format!(
            "  {{ code: {code:?}, class: {class:?}, severity: {severity:?}, title: {title:?} }},\n"
        );
    }
    check_file("dashboard/src/lib/findings.ts", &(list + "] as const;\n"));
}

#[test]
fn codes_are_distinct_and_titles_use_only_their_parameters() {
    let mut codes = BTreeSet::new();
    for Declaration { code, parameters, texts: (_, title, _), .. } in DECLARATIONS {
        assert!(codes.insert(code), "{code} is declared twice");
        assert!(code.chars().all(|it| it.is_ascii_lowercase() || it == '-'), "{code}");
        for used in title.split(['{', '}']).skip(1).step_by(2).filter(|it| *it != "node") {
            assert!(parameters.iter().any(|(_, name)| *name == used), "{code} has no {used}");
        }
    }
}

#[test]
fn a_finding_follows_its_declaration() {
    let finding = FindingCode::KeyEmpty.finding("");
    assert_eq!((finding.code, finding.class), ("key-empty", FindingClass::NeedsProgrammer));
    assert!(!finding.is_blocking && FindingCode::Draining.finding("").is_blocking);
    assert!(FindingCode::is_public("import-mismatch", "application"));
    assert!(!FindingCode::is_public("import-mismatch", "message"));
}
