//! Stands between cargo and the test programs on a machine that lacks a server.
//!
//! Each test gets a process of its own, which notes the server that it misses. So no list of the tests of each server
//! must be kept up to date.

use std::{
    env, fs,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::left_out::LeftOut;
use crate::step;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The file that lists what is left out
    list: PathBuf,
    /// The test program
    program: PathBuf,
    /// Its arguments
    arguments: Vec<String>,
}

/// Returns the arguments that make cargo and nextest use the runner. `this` is the path of this program.
pub(super) fn option(this: &Path, left_out: &LeftOut) -> [String; 2] {
    let words = json!([this, "runner", "--", left_out.file]);
    ["--config".to_owned(), format!("target.'cfg(unix)'.runner={words}")]
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let left_out = LeftOut { file: args.list.clone(), is_strict: false };
    let mut given = Command::new(&args.program);
    given.args(&args.arguments);
    // nextest lists the tests, and names one at a time. `cargo test` runs the whole program.
    if args.arguments.iter().any(|it| it == "--list") {
        return step::run(&mut given);
    }
    if let Some(test) = args.arguments.iter().skip_while(|it| *it != "--exact").nth(1) {
        return left_out.unless_noted(&title(test), given, |mut it| step::run(&mut it)).map(drop);
    }
    let list = given.arg("--list").output()?;
    ensure!(list.status.success(), "cannot list the tests: {list:?}");
    let list = String::from_utf8(list.stdout)?;
    let tests: Vec<_> = list.lines().filter_map(|line| line.strip_suffix(": test")).collect();
    run_each(&args.program, &tests, &left_out)
}

fn run_each(program: &Path, tests: &[&str], left_out: &LeftOut) -> Result<()> {
    let [next, passed, failed, skipped] = [0; 4].map(AtomicUsize::new);
    let work = || {
        while let Some(test) = tests.get(next.fetch_add(1, Relaxed)) {
            let mut command = Command::new(program);
            command.args(["--exact", test]);
            let (count, verdict) = match left_out.unless_noted(&title(test), command, run_quietly) {
                Ok(true) => (&passed, "ok".to_owned()),
                Ok(false) => (&skipped, "left out".to_owned()),
                Err(error) => (&failed, format!("FAILED\n{error:#}")),
            };
            count.fetch_add(1, Relaxed);
            println!("test {test} ... {verdict}");
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZeroUsize::get) {
            scope.spawn(work);
        }
    });
    let [passed, failed, skipped] = [passed, failed, skipped].map(AtomicUsize::into_inner);
    println!("{passed} passed, {failed} failed, {skipped} skipped");
    ensure!(failed == 0, "tests of {} have failed", program.display());
    Ok(())
}

/// The error has the output. That goes to a file, since a child of the test could keep a pipe open.
fn run_quietly(mut command: Command) -> Result<()> {
    let (file, path) = tempfile::NamedTempFile::new()?.into_parts();
    let result = step::run(command.stdout(file.try_clone()?).stderr(file));
    result.context(String::from_utf8_lossy(&fs::read(path)?).into_owned())
}

fn title(test: &str) -> String {
    format!("{} {test}", env::var("CARGO_PKG_NAME").unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use catga_servers::Missing;

    use super::*;

    #[test]
    fn cargo_passes_its_test_programs_to_the_runner() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let manifest = "[package]\nname = 'empty'\n[lib]\npath = 'lib.rs'\n[workspace]\n";
        fs::write(dir.path().join("Cargo.toml"), manifest)?;
        fs::write(dir.path().join("lib.rs"), "")?;
        let option = option(Path::new("echo"), &LeftOut { file: "list".into(), is_strict: false });
        let mut cargo = crate::test::arguments("test --lib --target-dir target");
        let output = cargo.args(option).current_dir(&dir).output()?;
        assert!(output.stdout.starts_with(b"runner -- list "), "{output:?}");
        Ok(())
    }

    #[test]
    fn a_missing_server_excuses_only_the_test_that_needs_it() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let source = format!(
            "#[test] fn good() {{}} #[test] fn wrong() {{ panic!() }} #[test] fn needy() {{
                std::fs::write(std::env::var({:?}).unwrap(), \"no NATS\").unwrap(); panic!()
            }}",
            Missing::NOTE
        );
        fs::write(dir.path().join("three.rs"), source)?;
        step::run(Command::new("rustc").args(["--test", "three.rs"]).current_dir(&dir))?;
        let left_out = LeftOut { file: dir.path().join("list"), is_strict: false };
        for (line, passes, is_named) in [
            ("--skip wrong", true, true),
            ("--skip good", false, true),
            ("--exact needy", true, true),
            ("--exact wrong", false, false),
            ("--exact good", true, false),
        ] {
            fs::write(&left_out.file, "")?;
            let arguments = line.split(' ').map(str::to_owned).collect();
            let args =
                Args { list: left_out.file.clone(), program: dir.path().join("three"), arguments };
            assert_eq!(run(&args).is_ok(), passes, "{line}");
            assert_eq!(left_out.report()?.contains("needy"), is_named, "{line}");
        }
        Ok(())
    }
}
