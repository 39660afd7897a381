//! What a run says at its end: its slowest tests, the time of each step, and what has failed or was left out.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fs,
    process::Command,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anyhow::Result;
use catga_servers::Missing;

use crate::step::{self, Ended};

/// How many of the slowest tests are named.
const SLOWEST: usize = 10;

/// The results of a run. All its threads add to it.
#[derive(Debug)]
pub(super) struct Report {
    /// True in CI, where a missing program is a failure.
    is_strict: bool,
    began: Instant,
    results: Mutex<Results>,
}

#[derive(Debug, Default)]
struct Results {
    steps: Vec<Ended>,
    tests: Vec<EndedTest>,
    /// For each reason, the tests and steps that cannot run on this machine.
    left_out: BTreeMap<String, BTreeSet<String>>,
}

/// The result of one test.
#[derive(Debug)]
pub(super) struct EndedTest {
    /// Its program and its name, as `cargo xtask test` takes them.
    pub(super) title: String,
    /// True in a run with `--long`, in which a test may try more seeds.
    pub(super) is_long: bool,
    pub(super) took: Duration,
    pub(super) verdict: Verdict,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    Failed,
    LeftOut { why: String },
}

/// How many tests have ended in each way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) passed: usize,
    pub(super) failed: usize,
    pub(super) left_out: usize,
}

impl Report {
    pub(super) fn new(is_strict: bool) -> Self {
        Self { is_strict, began: Instant::now(), results: Mutex::default() }
    }

    fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add_step(&self, step: Ended) {
        self.results().steps.push(step);
    }

    pub(super) fn add_test(&self, test: EndedTest) {
        if let Verdict::LeftOut { why } = &test.verdict {
            self.leave_out(&test.title, why);
        }
        self.results().tests.push(test);
    }

    pub(super) fn leave_out(&self, what: &str, why: &str) {
        self.results().left_out.entry(why.to_owned()).or_default().insert(what.to_owned());
    }

    pub(super) fn excuses(&self, error: &anyhow::Error) -> bool {
        !self.is_strict && error.is::<Missing>()
    }

    /// Returns true if a process that has failed with this [note](Missing::NOTE) counts as left out.
    pub(super) fn excuses_note(&self, note: &str) -> bool {
        // A CI without root can install every server, and still cannot mount a disk.
        note == Missing::ROOT || (!self.is_strict && !note.is_empty())
    }

    /// Returns false if `what` is left out, since its `result` is a missing program.
    pub(super) fn unless_missing(&self, what: &str, result: Result<()>) -> Result<bool> {
        match result {
            Ok(()) => Ok(true),
            Err(error) if self.excuses(&error) => {
                self.leave_out(what, &error.to_string());
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Runs `command`. If it fails after missing a program, `what` is left out.
    pub(super) fn unless_noted(&self, what: &str, mut command: Command) -> Result<()> {
        let note = tempfile::NamedTempFile::new()?;
        let result = step::run_in_order(command.env(Missing::NOTE, note.path()));
        let why = fs::read_to_string(&note)?;
        if result.is_err() && self.excuses_note(&why) {
            self.leave_out(what, &why);
            return Ok(());
        }
        result
    }

    pub(super) fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for test in &self.results().tests {
            match test.verdict {
                Verdict::Passed => counts.passed += 1,
                Verdict::Failed => counts.failed += 1,
                Verdict::LeftOut { .. } => counts.left_out += 1,
            }
        }
        counts
    }

    pub(super) fn summary(&self) -> String {
        let Counts { passed, failed, left_out } = self.counts();
        let mut results = self.results();
        results.tests.sort_by_key(|test| Reverse(test.took));
        let mut lines = Vec::new();
        if !results.tests.is_empty() {
            lines.push("\nslowest tests".to_owned());
            let slowest = results.tests.iter().take(SLOWEST);
            lines.extend(slowest.map(|test| timed(test.took, &test.title)));
        }
        lines.push("\nsteps".to_owned());
        for step in &results.steps {
            let remark = if step.passed { "" } else { " FAILED" };
            lines.push(timed(step.took, &format!("{}{remark}", step.name)));
        }
        lines.push(timed(self.began.elapsed(), "the whole run"));
        for (why, all) in &results.left_out {
            lines.push(format!("\nLEFT OUT ({}), because {why}", all.len()));
            lines.extend(all.iter().map(|what| format!("    {what}")));
        }
        if failed > 0 {
            lines.push("\nfailed tests, whose output is above".to_owned());
            let failures = results.tests.iter().filter(|test| test.verdict == Verdict::Failed);
            for test in failures {
                let tier = if test.is_long { " --long" } else { "" };
                lines.push(format!("    cargo xtask test {}{tier}", test.title));
            }
        }
        if !results.tests.is_empty() {
            lines.push(format!("\n{passed} passed, {failed} failed, {left_out} skipped"));
        }
        lines.join("\n") + "\n"
    }
}

fn timed(took: Duration, what: &str) -> String {
    format!("{:>8.1} s  {what}", took.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;
    use catga_servers::{Program, REDIS};

    use super::*;

    #[test]
    fn a_step_without_its_server_is_named_with_the_remedy_and_fails_only_in_ci() -> Result<()> {
        const ABSENT: Program = Program { programs: &["absent"], variable: "ABSENT_BIN", ..REDIS };
        let missing = || ABSENT.directory().map(drop);
        let report = Report::new(false);
        assert!(!report.unless_missing("the step `cache`", missing())?);
        let summary = report.summary();
        assert!(summary.contains("`cache`") && summary.contains("`redis-server`"), "{summary}");
        assert!(report.unless_missing("another", Err(anyhow!("a fault"))).is_err());
        assert!(Report::new(true).unless_missing("the step `cache`", missing()).is_err());
        Ok(())
    }

    #[test]
    fn a_program_is_left_out_only_if_it_fails_with_a_note_outside_ci() -> Result<()> {
        let is_left_out = |is_strict, note: &str, code: u8| {
            let mut shell = Command::new("sh");
            shell.arg("-c").arg(format!("printf %s \"$0\" >\"${}\"; exit {code}", Missing::NOTE));
            shell.arg(note);
            let report = Report::new(is_strict);
            report.unless_noted("demo", shell)?;
            let entry = format!("LEFT OUT (1), because {note}\n    demo\n");
            anyhow::Ok(report.summary().contains(&entry))
        };
        assert!(is_left_out(false, "no NATS", 1)?);
        assert!(!is_left_out(false, "no NATS", 0)?);
        assert!(is_left_out(false, "", 1).is_err());
        assert!(is_left_out(true, "no NATS", 1).is_err());
        assert!(is_left_out(true, Missing::ROOT, 1)?);
        Ok(())
    }

    #[test]
    fn the_summary_names_the_slowest_tests_first() {
        let report = Report::new(true);
        for seconds in 1..=20 {
            let title = format!("node test_{seconds}");
            let took = Duration::from_secs(seconds);
            report.add_test(EndedTest { title, is_long: false, took, verdict: Verdict::Passed });
        }
        let summary = report.summary();
        assert!(summary.starts_with("\nslowest tests\n    20.0 s  node test_20\n"), "{summary}");
        assert!(summary.contains("test_11") && !summary.contains("test_10"), "{summary}");
        assert!(summary.ends_with("\n20 passed, 0 failed, 0 skipped\n"), "{summary}");
    }
}
