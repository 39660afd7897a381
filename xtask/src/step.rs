//! A step: a named piece of work that passes or fails.

use std::{
    env,
    ffi::OsStr,
    fmt, io, iter,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};

pub(crate) struct Step {
    name: &'static str,
    work: Box<dyn FnOnce() -> Result<()> + Send>,
}

impl Step {
    /// Creates a step that runs in this process.
    pub(crate) fn check(
        name: &'static str,
        work: impl FnOnce() -> Result<()> + Send + 'static,
    ) -> Self {
        Self { name, work: Box::new(work) }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    pub(crate) fn run(self) -> Result<()> {
        (self.work)()
    }

    /// Creates a step that runs a program.
    pub(crate) fn program(name: &'static str, mut command: Command) -> Self {
        Self::check(name, move || run_in_order(&mut command))
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Step").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The result of a step.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) name: &'static str,
    pub(crate) took: Duration,
    pub(crate) passed: bool,
}

/// Runs the steps in order until one fails, and gives the result of each to `note`.
///
/// Prints the name of each step before it, and its time after it.
pub(crate) fn run_all(steps: impl IntoIterator<Item = Step>, note: impl Fn(Ended)) -> Result<()> {
    for Step { name, work } in steps {
        println!("==> {name}");
        let began = Instant::now();
        let done = work();
        let took = began.elapsed();
        note(Ended { name, took, passed: done.is_ok() });
        done.with_context(|| format!("step `{name}` failed"))?;
        println!("<== {name} took {} s", took.as_secs());
    }
    Ok(())
}

/// Returns a command of cargo, such as `fmt --all`.
pub(crate) fn cargo_with(line: &str) -> Command {
    let mut command = cargo();
    command.args(line.split(' '));
    command
}

/// Returns the cargo that started this program, or the one on the path.
pub(crate) fn cargo() -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // `cargo run` set these variables for xtask. The build script of ring depends on them, so cargo would rebuild ring
    // and its dependents after each build outside xtask.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    cargo
}

/// Runs a program. Errors name the command.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("cannot start {}", line(command)))?;
    if !status.success() {
        bail!("{} failed: {status}", line(command));
    }
    Ok(())
}

/// Runs a program without input, so that it never waits for an answer. Its errors go to standard output, where they
/// appear in order with the rest.
pub(crate) fn run_in_order(command: &mut Command) -> Result<()> {
    run(command.stdin(Stdio::null()).stderr(io::stdout()))
}

/// Runs a program, and returns its standard output.
pub(crate) fn read(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("cannot start {}", line(command)))?;
    ensure!(output.status.success(), "{} failed: {}", line(command), output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// Formats a command as in a shell.
fn line(command: &Command) -> String {
    let program = Path::new(command.get_program());
    let program = program.file_stem().unwrap_or(program.as_os_str());
    let words = iter::once(program).chain(command.get_args());
    let words: Vec<_> = words.map(OsStr::to_string_lossy).collect();
    format!("`{}`", words.join(" "))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use anyhow::anyhow;

    use super::*;

    #[test]
    fn steps_run_in_order_and_stop_at_the_first_failure() {
        let step = |name: &'static str, passes: bool| {
            Step::check(name, move || if passes { Ok(()) } else { Err(anyhow!("no")) })
        };
        let steps = [step("one", true), step("two", false), step("three", true)];
        let seen = RefCell::new(Vec::new());
        let error = run_all(steps, |ended| seen.borrow_mut().push(ended.name))
            .expect_err("the second step fails");
        assert_eq!(*seen.borrow(), ["one", "two"]);
        assert_eq!(format!("{error:#}"), "step `two` failed: no");
    }

    #[test]
    fn error_names_the_failed_command() {
        let mut command = cargo();
        command.arg("--no-such-option").stderr(Stdio::null());
        let error = run(&mut command).expect_err("cargo refuses the option");
        assert!(error.to_string().starts_with("`cargo --no-such-option` failed: "), "{error}");
    }
}
