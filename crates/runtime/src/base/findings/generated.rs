//! Tests the table of findings and the files generated from it. With the environment variable `UPDATE_MANUAL` set, the
//! tests rewrite those files.

use std::collections::BTreeSet;
use std::path::Path;

use super::code::{Declaration, Lifetime, Parameter};
use super::table::DECLARATIONS;
use crate::{FindingClass, FindingCode};

/// The parts of a row of the table that only the generated files need.
pub(super) struct Texts {
    /// The severity of the alert.
    pub(super) severity: &'static str,
    /// The title in the dashboard.
    pub(super) title: &'static str,
    /// The text in the manual.
    pub(super) meaning: &'static str,
}

/// Consecutive rows of the table with the same class and severity.
struct Group {
    class: FindingClass,
    severity: &'static str,
    rows: &'static [Declaration],
}

/// In each file, everything after the line with this text is generated.
const MARK: &str = "Generated from crates/runtime/src/base/findings/table.rs";

/// Asserts that the file at `path` has the text `generated` after its [`MARK`]. With `UPDATE_MANUAL` set, writes that
/// text instead.
fn check_file(path: &str, generated: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
    let text = std::fs::read_to_string(&file).expect("the file is readable");
    let mark = text.find(MARK).expect("the file has the mark");
    let end_of_line = mark + text[mark..].find('\n').expect("a whole line");
    let (head, rest) = text.split_at(end_of_line + 1);

    if std::env::var_os("UPDATE_MANUAL").is_some() {
        return std::fs::write(file, format!("{head}{generated}")).expect("the file is writable");
    }
    assert!(
        rest == generated,
        "{path} is outdated: run `UPDATE_MANUAL=1 cargo xtask test runtime findings`"
    );
}

fn groups() -> impl Iterator<Item = Group> {
    let groups = DECLARATIONS
        .chunk_by(|row, next| row.class == next.class && row.texts.severity == next.texts.severity);
    groups.map(|rows| Group { class: rows[0].class, severity: rows[0].texts.severity, rows })
}

/// The line of a finding in a Markdown table of the manual.
fn row_of_manual(row: &Declaration) -> String {
    let parameters =
        Vec::from_iter(row.parameters.iter().map(|Parameter { name, .. }| format!("`{name}`")));
    let lasts = match row.lifetime {
        Lifetime::Problem => "",
        Lifetime::Day => " It lasts a day.",
        Lifetime::Process => " It lasts until a restart.",
    };
    let meaning = row.texts.meaning.trim();
    format!("| `{}` | {} | {meaning}{lasts} |\n", row.code, parameters.join(", "))
}

/// Returns a Prometheus alert rule. If `operator` is `=~`, the rule matches the codes of `rows`. If it is `!~`, the
/// rule matches all other codes.
///
/// The alert fires only after three minutes, so that a deployment or a retry has time to end the finding.
fn rule(name: &str, severity: &str, operator: &str, rows: &[Declaration]) -> String {
    let codes = Vec::from_iter(rows.iter().map(|row| row.code)).join("|");
    let series = format!(r#"catga_findings{{code{operator}"{codes}"}}"#);
    let (expression, subject) = match name {
        // One alert for each node. A deployment drains the nodes one after another, so some node is always not ready,
        // and an alert for the whole cluster would fire.
        "NotReady" => (format!("{series} > 0"), "instance"),
        // One alert for the whole cluster, since an election moves findings to the new leader. The alert keeps firing
        // for a while, because the new leader needs time to notice the problem.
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
          summary: "{{{{ $labels.{subject} }}}} has the health warning {{{{ $labels.code }}}}. `catga status` says where and why."
"#
    )
}

#[test]
fn the_manual_lists_each_finding() {
    let mut tables = String::new();
    for Group { class, severity, rows } in groups() {
        let heading = match class {
            _ if severity == "info" => "Notices",
            FindingClass::NotReady => "Not ready",
            FindingClass::NeedsOperator => "Needs an operator",
            FindingClass::NeedsProgrammer => "Needs a programmer",
        };
        tables += &format!("\n### {heading}: {severity}\n\n");
        tables += "| code | parameters | meaning |\n|---|---|---|\n";
        tables.extend(rows.iter().map(row_of_manual));
    }
    check_file("docs/operate/health.md", &tables);
}

#[test]
fn each_finding_has_an_alert() {
    let rules = groups()
        .map(|Group { class, severity, rows }| rule(&format!("{class:?}"), severity, "=~", rows));
    let others = rule("OtherFinding", "warning", "!~", DECLARATIONS);
    check_file(
        "deploy/monitoring/prometheus-alerts.yml",
        &String::from_iter(rules.chain([others])),
    );
}

#[test]
fn the_dashboard_knows_each_finding() {
    let mut list = "export const FINDINGS = [\n".to_owned();
    for Declaration { code, class, texts, .. } in DECLARATIONS {
        let Texts { severity, title, .. } = texts;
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
    for Declaration { code, parameters, texts, .. } in DECLARATIONS {
        assert!(codes.insert(code), "{code} is declared twice");
        assert!(code.chars().all(|letter| letter.is_ascii_lowercase() || letter == '-'), "{code}");

        // Every second piece of the split title was between braces.
        let placeholders = texts.title.split(['{', '}']).skip(1).step_by(2);
        for used in placeholders.filter(|name| *name != "node") {
            assert!(
                parameters.iter().any(|parameter| parameter.name == used),
                "{code} has no {used}"
            );
        }
    }
}

#[test]
fn a_finding_follows_its_declaration() {
    let finding = FindingCode::ScheduleSkipped.finding("");
    assert_eq!((finding.code, finding.class), ("schedule-skipped", FindingClass::NeedsProgrammer));
    assert!(!finding.is_blocking && FindingCode::Draining.finding("").is_blocking);
    assert!(FindingCode::is_public("import-mismatch", "application"));
    assert!(!FindingCode::is_public("import-mismatch", "message"));
}
