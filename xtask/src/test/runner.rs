//! Runs the tests of many programs side by side, each in a process of its own.
//!
//! cargo-nextest does that too, but a toolchain does not have it. It also cannot count a test as left out once the
//! test has begun, and only then does a test know which server it misses.

mod process;

use std::{
    env,
    num::NonZeroUsize,
    process::Command,
    sync::{
        Mutex, PoisonError,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, ensure};

use super::{
    build::TestProgram,
    report::{Counts, Report},
    tier::{self, Tier},
};
use crate::step::read;

/// How often a run prints its counts.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// One test function.
#[derive(Debug)]
pub(super) struct Test<'a> {
    program: &'a TestProgram,
    pub(super) name: String,
    is_ignored: bool,
}

impl Test<'_> {
    /// Its program and its name, as `cargo xtask test` takes them.
    pub(super) fn title(&self) -> String {
        format!("{} {}", self.program.name, self.name)
    }

    pub(super) fn tier(&self) -> Tier {
        tier::of_test(&self.program.name, &self.name)
    }
}

#[derive(Debug)]
pub(super) struct Options {
    /// Lets tests repeat themselves more often.
    pub(super) is_long: bool,
    /// Prints the output of tests that pass too.
    pub(super) shows_output: bool,
    /// Off for a whole tier: its tests cause thousands of panics on purpose, and a backtrace takes milliseconds.
    pub(super) allows_backtraces: bool,
    /// A test that takes longer has hung, and is killed.
    pub(super) timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        let timeout = Duration::from_mins(10);
        Self { is_long: false, shows_output: false, allows_backtraces: false, timeout }
    }
}

/// Asks each program for its tests.
pub(super) fn list(programs: &[TestProgram]) -> Result<Vec<Test<'_>>> {
    let mut tests = Vec::new();
    for program in programs {
        let ignored = names(process::command(program).arg("--ignored"))?;
        for name in names(&mut process::command(program))? {
            tests.push(Test { program, is_ignored: ignored.contains(&name), name });
        }
    }
    Ok(tests)
}

fn names(program: &mut Command) -> Result<Vec<String>> {
    let list = read(program.args(["--list", "--format", "terse"]))?;
    Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

/// Runs all `tests`, also after a failure, and adds their results to the `report`.
pub(super) fn run(mut tests: Vec<Test<'_>>, options: &Options, report: &Report) -> Result<()> {
    ensure!(!tests.is_empty(), "there is no test to run");
    // The report may have tests that were left out before.
    let total = tests.len() + report.counts().left_out;
    // The longest begin first, so that none is left alone on one core at the end. Otherwise the tests of a program
    // stay together: beside simulations, which keep all cores busy, the tests of servers would get late answers.
    tests.sort_by_key(|test| !tier::begins_first(&test.program.name));
    let needs_all_cores =
        |test: &mut Test<'_>| tier::needs_all_cores(&test.program.name, &test.name);
    let one_at_a_time: Vec<_> = tests.extract_if(.., needs_all_cores).collect();
    let others = Mutex::new(tests.into_iter());
    let run_others = || loop {
        let next = others.lock().unwrap_or_else(PoisonError::into_inner).next();
        let Some(test) = next else { return anyhow::Ok(()) };
        process::run(&test, options, report)?;
    };
    // Nothing is sent. The progress ends when the sender is dropped.
    let (is_running, all_ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || print_progress(&all_ended, total, report));
        // This thread is a worker too. It first runs the tests that must not overlap, and then helps with the others.
        let workers: Vec<_> = (1..threads()).map(|_| scope.spawn(run_others)).collect();
        let done = one_at_a_time.iter().try_for_each(|test| process::run(test, options, report));
        let mut done = done.and_then(|()| run_others());
        for worker in workers {
            done =
                done.and(worker.join().unwrap_or_else(|_| Err(anyhow!("a thread has panicked"))));
        }
        drop(is_running);
        done
    })?;
    let failed = report.counts().failed;
    ensure!(failed == 0, "{failed} of {total} tests have failed");
    Ok(())
}

fn print_progress(all_ended: &mpsc::Receiver<()>, total: usize, report: &Report) {
    let began = Instant::now();
    println!("running {total} tests");
    while all_ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let Counts { passed, failed, left_out } = report.counts();
        let ended = passed + failed + left_out;
        let seconds = began.elapsed().as_secs();
        println!("{seconds:>6} s  {ended} of {total} tests have ended, {failed} have failed");
    }
}

/// How many tests run at once.
fn threads() -> usize {
    let variables = ["RUST_TEST_THREADS", "NEXTEST_TEST_THREADS"];
    let given = variables.into_iter().find_map(|name| env::var(name).ok()?.parse().ok());
    // Many tests wait for servers and timeouts, which would leave a core idle.
    given.unwrap_or_else(|| thread::available_parallelism().map_or(1, NonZeroUsize::get) + 1)
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use catga_servers::Missing;

    use super::*;
    use crate::step;

    /// Compiles `source` as a test program, runs all its tests, and returns whether that passes.
    fn passes(source: &str, timeout: Duration, report: &Report) -> Result<bool> {
        let directory = tempfile::tempdir()?;
        let directory: &Path = directory.path();
        fs::write(directory.join("sample.rs"), source)?;
        step::run(Command::new("rustc").args(["--test", "sample.rs"]).current_dir(directory))?;
        let programs = [TestProgram {
            name: "sample".to_owned(),
            package: "sample".to_owned(),
            directory: directory.to_owned(),
            executable: directory.join("sample"),
        }];
        Ok(run(list(&programs)?, &Options { timeout, ..Options::default() }, report).is_ok())
    }

    #[test]
    fn only_a_test_that_has_run_counts_as_passed() -> Result<()> {
        let source = format!(
            "#[test] fn good() {{ assert!(std::path::Path::new(\"sample.rs\").exists()) }}
             #[test] #[ignore] fn ignored() {{}}
             #[test] fn needy() {{
                 std::fs::write(std::env::var({:?}).unwrap(), \"no NATS\").unwrap(); panic!()
             }}",
            Missing::NOTE
        );
        let timeout = Options::default().timeout;
        let report = Report::new(false);
        assert!(passes(&source, timeout, &report)?);
        assert_eq!(report.counts(), Counts { passed: 1, failed: 0, left_out: 2 });
        assert!(report.summary().contains("because no NATS\n    sample needy\n"));

        let in_ci = Report::new(true);
        assert!(!passes(&source, timeout, &in_ci)?);
        assert_eq!(in_ci.counts(), Counts { passed: 1, failed: 1, left_out: 1 });
        Ok(())
    }

    #[test]
    fn a_panic_an_abort_and_an_early_exit_each_fail_only_their_test() -> Result<()> {
        let source = "#[test] fn aborts() { std::process::abort() }
                      #[test] fn exits() { std::process::exit(0) }
                      #[test] fn good() {}
                      #[test] fn panics() { panic!() }";
        let report = Report::new(false);
        assert!(!passes(source, Options::default().timeout, &report)?);
        assert_eq!(report.counts(), Counts { passed: 1, failed: 3, left_out: 0 });
        assert!(report.summary().contains("cargo xtask test sample panics\n"));
        Ok(())
    }

    #[test]
    fn a_test_that_hangs_is_killed_and_fails() -> Result<()> {
        let source = "#[test] fn hangs() { loop { std::thread::park() } }";
        let report = Report::new(false);
        assert!(!passes(source, Duration::from_millis(100), &report)?);
        assert_eq!(report.counts().failed, 1);
        Ok(())
    }

    #[test]
    fn a_run_without_tests_fails() -> Result<()> {
        assert!(!passes("", Options::default().timeout, &Report::new(false))?);
        Ok(())
    }
}
