//! The process of one test.

use std::{
    fs,
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use catga_servers::Missing;
use tempfile::NamedTempFile;
use wait_timeout::ChildExt;

use super::{Options, Test};
use crate::test::{
    build::TestProgram,
    report::{EndedTest, Report, Verdict},
};

/// A test that still runs after this time is named, since it may hang.
const SLOW: Duration = Duration::from_mins(1);

/// Starts `program` in its package, with the variables of cargo that tests read at run time. The path of dynamic
/// libraries and the `[env]` of `.cargo/config.toml` are inherited, since `cargo xtask` is a `cargo run`.
pub(super) fn command(program: &TestProgram) -> Command {
    let mut command = Command::new(&program.executable);
    command.current_dir(&program.directory).stdin(Stdio::null());
    command.env("CARGO_PKG_NAME", &program.package);
    command.env("CARGO_MANIFEST_DIR", &program.directory);
    command.env("CARGO_MANIFEST_PATH", program.directory.join("Cargo.toml"));
    command
}

/// Runs `test`, and adds its result to the `report`. An error means that it could not be started.
pub(super) fn run(test: &Test<'_>, options: &Options, report: &Report) -> Result<()> {
    let title = test.title();
    let is_long = options.is_long;
    if test.is_ignored {
        let verdict = Verdict::LeftOut { why: "it has `#[ignore]`".to_owned() };
        report.add_test(EndedTest { title, is_long, took: Duration::ZERO, verdict });
        return Ok(());
    }
    // A file and not a pipe, which a child of the test could keep open.
    let (output, output_path) = NamedTempFile::new()?.into_parts();
    let note = NamedTempFile::new()?;
    let mut command = command(test.program);
    command.args(["--exact", &test.name, "--nocapture", "--color=never"]);
    command.stdout(output.try_clone()?).stderr(output);
    command.env(Missing::NOTE, note.path());
    // Tests that run the program of another package need not build it.
    command.env("CATGA_WORKSPACE_BUILT", "1");
    if is_long {
        command.env("CATGA_LONG_TESTS", "1");
    }
    if !options.allows_backtraces {
        command.env("RUST_BACKTRACE", "0");
    }
    let began = Instant::now();
    let child = command.spawn().with_context(|| format!("cannot start {title}"))?;
    let status = wait(child, &title, options.timeout)?;
    let took = began.elapsed();
    let why = fs::read_to_string(&note)?;
    let output = fs::read(output_path)?;
    let output = String::from_utf8_lossy(&output);
    // A program also ends well if its test calls `process::exit(0)` halfway, or if it no longer has that test.
    let has_ended = output.contains("test result: ok. 1 passed");
    let verdict = match status {
        Some(status) if status.success() && has_ended => Verdict::Passed,
        Some(_) if report.excuses_note(&why) => Verdict::LeftOut { why },
        _ => Verdict::Failed,
    };
    if verdict == Verdict::Failed || options.shows_output {
        let heading = if verdict == Verdict::Failed { "FAILED" } else { "output of" };
        let ending = status.map_or("it has hung, and was killed".to_owned(), |end| end.to_string());
        println!("--- {heading} {title} ({ending})\n{output}");
    }
    report.add_test(EndedTest { title, is_long, took, verdict });
    Ok(())
}

/// Returns `None` if the test had to be killed. Its servers end with it.
fn wait(mut child: Child, title: &str, timeout: Duration) -> Result<Option<ExitStatus>> {
    let began = Instant::now();
    while let Some(left) = timeout.checked_sub(began.elapsed()) {
        if let Some(status) = child.wait_timeout(left.min(SLOW))? {
            return Ok(Some(status));
        }
        println!("still running after {} s: {title}", began.elapsed().as_secs());
    }
    child.kill()?;
    child.wait()?;
    Ok(None)
}
