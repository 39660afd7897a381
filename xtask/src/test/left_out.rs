//! The tests and steps that cannot run on this machine, which a run names at its end.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::Write,
    path::PathBuf,
    process::Command,
};

use anyhow::Result;
use catga_servers::Missing;

use crate::step::Step;

/// The list of a run.
#[derive(Clone, Debug)]
pub(super) struct LeftOut {
    /// All processes of the run append to it.
    pub(super) file: PathBuf,
    /// True in CI, where a missing program is a failure.
    pub(super) is_strict: bool,
}

impl LeftOut {
    pub(super) fn add(&self, what: &str, why: &str) -> Result<()> {
        // One write, so that the lines of several processes do not mix.
        let line = serde_json::to_string(&(what, why))? + "\n";
        Ok(File::options().append(true).open(&self.file)?.write_all(line.as_bytes())?)
    }

    pub(super) fn excuses(&self, error: &anyhow::Error) -> bool {
        !self.is_strict && error.is::<Missing>()
    }

    /// Returns false if `what` is left out, since its `result` is a missing program.
    pub(super) fn unless_missing(&self, what: &str, result: Result<()>) -> Result<bool> {
        match result {
            Err(error) if self.excuses(&error) => {
                self.add(what, &error.to_string()).map(|()| false)
            }
            result => result.map(|()| true),
        }
    }

    /// Calls `run` with `command`. Returns false if `what` is left out, since it has failed after missing a program.
    pub(super) fn unless_noted(
        &self,
        what: &str,
        mut command: Command,
        run: impl FnOnce(Command) -> Result<()>,
    ) -> Result<bool> {
        let note = tempfile::NamedTempFile::new()?;
        command.env(Missing::NOTE, note.path());
        let (result, why) = (run(command), fs::read_to_string(&note)?);
        match result {
            Err(_) if !self.is_strict && !why.is_empty() => self.add(what, &why).map(|()| false),
            result => result.map(|()| true),
        }
    }

    /// As [`Step::check`], for a step that may be left out.
    pub(super) fn check(
        &self,
        name: &'static str,
        work: impl FnOnce() -> Result<()> + 'static,
    ) -> Step {
        let this = self.clone();
        Step::check(name, move || {
            this.unless_missing(&format!("the step `{name}`"), work()).map(drop)
        })
    }

    /// As [`Step::program`], for a step that may be left out.
    pub(super) fn program(&self, name: &'static str, command: Command) -> Step {
        let (this, run) = (self.clone(), move |command| Step::program(name, command).run());
        Step::check(name, move || {
            this.unless_noted(&format!("the step `{name}`"), command, run).map(drop)
        })
    }

    /// Returns the list, grouped by reasons. It is empty if everything has run.
    pub(super) fn report(&self) -> Result<String> {
        let mut reasons = BTreeMap::<String, BTreeSet<String>>::new();
        for line in fs::read_to_string(&self.file)?.lines() {
            let (what, why) = serde_json::from_str(line)?;
            reasons.entry(why).or_default().insert(what);
        }
        let mut report = String::new();
        for (why, all) in reasons {
            report += &format!("\nLEFT OUT ({}), because {why}\n", all.len());
            report.extend(all.iter().map(|what| format!("    {what}\n")));
        }
        Ok(report)
    }
}

#[cfg(test)]
mod tests {
    use anyhow::bail;
    use catga_servers::{Program, REDIS};

    use super::*;

    /// Returns the report of a step that passes.
    fn report(is_strict: bool, step: impl Fn(&LeftOut) -> Step) -> Result<String> {
        let file = tempfile::NamedTempFile::new()?;
        let left_out = LeftOut { file: file.path().to_owned(), is_strict };
        step(&left_out).run()?;
        left_out.report()
    }

    #[test]
    fn a_step_without_its_server_is_named_with_the_remedy_and_fails_only_in_ci() -> Result<()> {
        const ABSENT: Program = Program { programs: &["absent"], variable: "ABSENT_BIN", ..REDIS };
        let step = |it: &LeftOut| it.check("cache", || ABSENT.directory().map(drop));
        let said = report(false, step)?;
        assert!(said.contains("`cache`") && said.contains("`redis-server`"), "{said}");
        assert!(report(true, step).is_err());
        assert!(report(false, |it| it.check("cache", || bail!("a fault"))).is_err());
        Ok(())
    }

    #[test]
    fn a_program_is_left_out_only_if_it_fails_with_a_note_outside_ci() -> Result<()> {
        let run = |is_strict, note: &str, code: u8| {
            report(is_strict, |left_out| {
                let mut shell = Command::new("sh");
                shell
                    .arg("-c")
                    .arg(format!("printf '{note}' >\"${}\"; exit {code}", Missing::NOTE));
                left_out.program("demo", shell)
            })
        };
        assert_eq!(
            run(false, "no NATS", 1)?,
            "\nLEFT OUT (1), because no NATS\n    the step `demo`\n"
        );
        assert_eq!(run(false, "no NATS", 0)?, "");
        assert!(run(false, "", 1).is_err());
        assert!(run(true, "no NATS", 1).is_err());
        Ok(())
    }
}
