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

/// Starts `program` as cargo does. The rest of cargo's variables come from `cargo xtask`, which is a `cargo run`.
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
    if test.is_ignored {
        let verdict = Verdict::LeftOut { why: "it has `#[ignore]`".to_owned() };
        report.add_test(EndedTest { title, took: Duration::ZERO, verdict });
        return Ok(());
    }
    // A file and not a pipe, which a child of the test could keep open.
    let (output, output_path) = NamedTempFile::new()?.into_parts();
    let note = NamedTempFile::new()?;
    let mut command = command(test.program);
    command.args(["--exact", &test.name, "--nocapture"]);
    command.stdout(output.try_clone()?).stderr(output);
    command.env(Missing::NOTE, note.path());
    // Tests that run the program of another package need not build it.
    command.env("CATGA_WORKSPACE_BUILT", "1");
    if options.is_long {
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
    let verdict = match status {
        Some(status) if status.success() => Verdict::Passed,
        Some(_) if report.excuses_note(&why) => Verdict::LeftOut { why },
        _ => Verdict::Failed,
    };
    if verdict == Verdict::Failed || options.shows_output {
        let heading = if verdict == Verdict::Failed { "FAILED" } else { "output of" };
        let ending = status.map_or("it has hung, and was killed".to_owned(), |end| end.to_string());
        let output = fs::read(output_path)?;
        println!("--- {heading} {title} ({ending})\n{}", String::from_utf8_lossy(&output));
    }
    report.add_test(EndedTest { title, took, verdict });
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
