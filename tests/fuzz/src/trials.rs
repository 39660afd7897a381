use std::fs::{self, File};
use std::io::{Seek, Write};
use std::panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe, catch_unwind, resume_unwind};
use std::path::PathBuf;
use std::{env, fmt};

/// The variable in which `cargo xtask fuzz` passes the folder for results. The file `tried` has the number of inputs.
/// `now` has the current input, and remains if the process crashes or hangs. `found` has the shortest input that
/// panicked.
const RECORD: &str = "CATGA_FUZZ_RECORD";

/// Runs a target on inputs, and records the results if a folder is set.
pub struct Trials<F> {
    test: F,
    record: Option<Record>,
}

// After a panic, the test runs only on other inputs, to find the shortest that fails.
impl<F> UnwindSafe for Trials<F> {}
impl<F> RefUnwindSafe for Trials<F> {}

impl<F> fmt::Debug for Trials<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trials").field("record", &self.record).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct Record {
    dir: PathBuf,
    now: File,
    tried: u64,
    found: Option<usize>,
}

impl<F: FnMut(&[u8])> Trials<F> {
    /// Creates a runner for `test`.
    pub fn begin(test: F) -> Self {
        let record = env::var_os(RECORD).map(|dir| Record::in_dir(dir.into()));
        Self { test, record }
    }

    /// Runs the target on `input`.
    pub fn run(&mut self, input: &[u8]) {
        let Some(record) = &mut self.record else { return (self.test)(input) };
        record.begin_input(input);
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| (self.test)(input))) {
            record.record_panic(input);
            resume_unwind(panic);
        }
    }
}

impl Record {
    fn in_dir(dir: PathBuf) -> Self {
        fs::create_dir_all(&dir).expect("the folder of the record can be made");
        let now = File::create(dir.join("now")).expect("a record can be written");
        Self { dir, now, tried: 0, found: None }
    }

    fn begin_input(&mut self, input: &[u8]) {
        self.tried += 1;
        let written = self.now.rewind().and_then(|()| self.now.write_all(input));
        let cut = written.and_then(|()| self.now.set_len(input.len() as u64));
        cut.expect("a record can be written");
    }

    fn record_panic(&mut self, input: &[u8]) {
        if self.found.is_none_or(|len| input.len() < len) {
            self.found = Some(input.len());
            fs::write(self.dir.join("found"), input).expect("a record can be written");
        }
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        fs::write(self.dir.join("tried"), self.tried.to_string()).expect("a record can be written");
    }
}
