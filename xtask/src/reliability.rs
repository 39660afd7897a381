//! `cargo xtask reliability`: writes `docs/reference/guarantees.md` from the counts of test campaigns.
//!
//! Campaigns add to the counts in `tests/reliability/`; the template is `tests/reliability/guarantees.md`. The
//! page is never edited by hand.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::workspace::Workspace;

const PAGE: &str = "docs/reference/guarantees.md";

const TEMPLATE: &str = "guarantees.md";

/// Options of `cargo xtask reliability`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Write nothing, and fail if the page is outdated
    #[arg(long)]
    check: bool,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    if args.check {
        return check();
    }
    let root = Workspace::load()?.root;
    fs::write(root.join(PAGE), page(&root)?).with_context(|| format!("write {PAGE}"))
}

/// Fails if the page is outdated.
pub(crate) fn check() -> Result<()> {
    let root = Workspace::load()?.root;
    let there = fs::read_to_string(root.join(PAGE)).with_context(|| format!("read {PAGE}"))?;
    if there != page(&root)? {
        bail!(
            "{PAGE} does not match the files in tests/reliability/: run `cargo xtask reliability`"
        );
    }
    Ok(())
}

/// A failpoint and the first seed that detected it.
#[derive(Debug, Deserialize)]
struct DetectedFailpoint {
    bug: String,
    what: String,
    nodes: u8,
    ticks: u64,
    seed: u64,
}

fn page(root: &Path) -> Result<String> {
    let dir = root.join("tests/reliability");
    let mut text = read(&dir.join(TEMPLATE))?;
    for (name, table) in [
        ("simulator", counts(&dir.join("simulator.json"))?),
        ("promises", invariants(&dir.join("simulator.json"))?),
        ("saga invariants", invariants(&dir.join("sagas.json"))?),
        ("sagas", counts(&dir.join("sagas.json"))?),
        ("saga failpoints", failpoints(&dir.join("saga-failpoints.json"))?),
        ("chaos", counts(&dir.join("chaos.json"))?),
        ("fuzz", counts(&dir.join("fuzz.json"))?),
        ("failpoints", failpoints(&dir.join("failpoints.json"))?),
    ] {
        let place = format!("<!-- {name} -->");
        if text.matches(&place).count() != 1 {
            bail!("tests/reliability/{TEMPLATE} must have `{place}` once");
        }
        text = text.replace(&place, table.trim_end());
    }
    Ok(text)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("read {}", path.display()))
}

fn parsed<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T> {
    serde_json::from_str(&read(path)?).with_context(|| format!("cannot decode {}", path.display()))
}

/// Field with the evaluations of each invariant.
const EVALUATED: &str = "evaluated";

/// Returns a table of the invariants and their evaluations.
fn invariants(path: &Path) -> Result<String> {
    let mut counted: Map<String, Value> = parsed(path)?;
    let Some(Value::Object(invariants)) = counted.remove(EVALUATED) else {
        bail!("{} lacks the evaluations of the invariants", path.display());
    };
    let number = |title: &str| {
        let number = title.split_once(' ').map_or(title, |(number, _)| number);
        number.trim_start_matches('I').parse::<u32>().unwrap_or(u32::MAX)
    };
    let mut invariants: Vec<_> = invariants.into_iter().collect();
    // Omit the invariants of other scenarios, which were never evaluated.
    invariants.retain(|(_, count)| count.as_u64() != Some(0));
    invariants.sort_by_key(|(title, _)| number(title));
    let mut table = "| invariant | evaluations |\n|---|---:|\n".to_owned();
    for (title, count) in invariants {
        let count = count.as_u64().with_context(|| format!("{title} is not a count"))?;
        writeln!(table, "| {} | {} |", label(&title), format_number(count))?;
    }
    Ok(table)
}

/// Returns a table of all other counts.
fn counts(path: &Path) -> Result<String> {
    let mut counted: Map<String, Value> = parsed(path)?;
    counted.remove(EVALUATED);
    let mut rows = BTreeMap::new();
    add_counts(&mut rows, &counted)?;
    let mut table = "| event | count |\n|---|---:|\n".to_owned();
    for (name, count) in rows {
        writeln!(table, "| {name} | {} |", format_number(count))?;
    }
    Ok(table)
}

/// Shown even if zero, because they must never happen.
const NEVER: [&str; 7] =
    ["doubled", "lost", "not_linearizable", "stale", "undecided", "violations", "wrong_replies"];

/// Labels on the page for the counts and invariants whose keys are not self-explanatory.
const LABELS: [(&str, &str); 62] = [
    ("I1 acknowledged stays", "I1 acknowledged commands are durable"),
    ("I2 effects count once", "I2 commands take effect once"),
    ("I3 one order", "I3 all nodes apply the same order"),
    ("I4 reads", "I4 reads return what their level guarantees"),
    ("I5 own answers", "I5 replies belong to their requests"),
    ("I6 sagas", "I6 steps stand or are compensated"),
    ("I8 snapshots", "I8 snapshots equal a replay"),
    ("I11 one winner", "I11 of concurrent changes, one succeeds"),
    ("I12 timers", "I12 no timer is early, repeated or lost"),
    ("I13 leaders and members", "I13 one leader for each term, and members only"),
    ("I14 goes on", "I14 a healthy majority makes progress"),
    ("I15 bounded", "I15 resource usage is bounded"),
    ("I17 isolation", "I17 failures of user code are isolated"),
    ("acknowledged", "acknowledged commands"),
    ("all_ended", "power cuts of all nodes"),
    ("all_kills", "kills of all nodes"),
    ("broken_deliveries", "deliveries that panicked"),
    ("broken_folds", "folds that panicked"),
    ("clock_steps", "clock jumps"),
    ("cores", "two nodes that serve without the third"),
    ("doubled", "commands executed twice"),
    ("downgrades", "restarts with an older build"),
    ("endless", "handlers that never returned"),
    ("flaps", "flapping links"),
    ("flipped_bits", "flipped bits in histories"),
    ("forwarded", "calls answered by a follower"),
    ("from_checkpoint", "starts from a checkpoint"),
    ("gone_over", "activations of a newer engine version"),
    ("isolations", "isolated nodes"),
    ("keys_used_again", "expired idempotency keys used again"),
    ("late_links", "slow links"),
    ("leader_ends", "leaders that crashed or stopped"),
    ("longest_recovery_ms", "longest recovery in milliseconds"),
    ("longest_silence_ms", "longest silence in milliseconds"),
    ("lost", "lost commands"),
    ("lost_names", "lost directory entries"),
    ("mended", "repaired histories"),
    ("mixed", "runs that ended with two engine versions"),
    ("no_room", "rejections because of the limit of keys"),
    ("not_executed", "faults with the outcome not-executed"),
    ("not_linearizable", "violations of linearizability"),
    ("one_way_cuts", "links cut in one direction"),
    ("panics", "handlers that panicked"),
    ("power_cuts_of_all", "power cuts of all nodes"),
    ("refused", "commands rejected by the service"),
    ("repeated", "retried commands"),
    ("replaced", "replaced members"),
    ("resets", "reset connections"),
    ("rotten_checkpoints", "corrupted checkpoints"),
    ("rotten_logs", "corrupted logs"),
    ("rotten_votes", "corrupted votes"),
    ("settled", "commands answered after a retry"),
    ("stale", "stale reads"),
    ("stops", "graceful shutdowns"),
    ("swizzles", "links cut and healed one by one"),
    ("taken_over", "snapshots installed from another node"),
    ("terms", "Raft terms"),
    ("ticks", "simulated milliseconds"),
    ("unanswered", "commands without an answer"),
    ("undecided", "undecided histories"),
    ("unknown", "faults with the outcome unknown"),
    ("upgrades", "restarts with a newer build"),
];

/// Returns the name of a count or an invariant on the page.
fn label(name: &str) -> String {
    let label = LABELS.iter().find(|(key, _)| *key == name);
    label.map_or_else(|| name.replace('_', " "), |(_, label)| (*label).to_owned())
}

fn add_counts(rows: &mut BTreeMap<String, u64>, counted: &Map<String, Value>) -> Result<()> {
    for (name, count) in counted {
        match count {
            Value::Object(inner) => add_counts(rows, inner)?,
            // Zero if the campaign does not include this kind of event.
            Value::Number(count) if count.as_u64() == Some(0) && !NEVER.contains(&&**name) => {}
            Value::Number(count) => {
                let count = count.as_u64().with_context(|| format!("{name} is not a count"))?;
                *rows.entry(label(name)).or_default() += count;
            }
            _ => bail!("{name} is not a count"),
        }
    }
    Ok(())
}

fn format_number(count: u64) -> String {
    let digits = count.to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

fn failpoints(path: &Path) -> Result<String> {
    let mut table = "| failpoint | injected bug | seeds needed | nodes | ticks |\n\
                     |---|---|---:|---:|---:|\n"
        .to_owned();
    for DetectedFailpoint { bug, what, nodes, ticks, seed } in
        parsed::<Vec<DetectedFailpoint>>(path)?
    {
        writeln!(table, "| `{bug}` | {what} | {seed} | {nodes} | {} |", format_number(ticks))?;
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_thousands_separators() {
        let all = [0, 999, 1_000, 12_345, 1_234_567].map(format_number);
        assert_eq!(all, ["0", "999", "1,000", "12,345", "1,234,567"]);
    }

    #[test]
    fn invariants_are_sorted_by_number() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("simulator.json");
        let text = r#"{"runs": 1, "evaluated": {"I1 stays": 7, "I11 one": 2, "I2 once": 1000}}"#;
        fs::write(&path, text).expect("a file");
        let rows = invariants(&path).expect("they are counted");
        assert!(rows.ends_with("| I1 stays | 7 |\n| I2 once | 1,000 |\n| I11 one | 2 |\n"));
        assert!(!counts(&path).expect("they are counts").contains("I11"));
    }

    #[test]
    fn nested_counts_are_included() {
        let counted =
            serde_json::json!({"power_cuts": 1200, "cluster": {"leaders": 7, "never": 0}});
        let mut rows = BTreeMap::new();
        let counted = counted.as_object().expect("it is one");
        add_counts(&mut rows, counted).expect("they are counts");
        assert_eq!(rows, BTreeMap::from([("leaders".into(), 7), ("power cuts".into(), 1200)]));
    }

    #[test]
    fn zero_counts_of_violations_are_shown() {
        let counted = serde_json::json!({"flaps": 0, "lost": 0, "wrong_replies": 0, "stale": 0});
        let mut rows = BTreeMap::new();
        add_counts(&mut rows, counted.as_object().expect("it is one")).expect("they are counts");
        assert!(rows.keys().eq(["lost commands", "stale reads", "wrong replies"]));
    }
}
