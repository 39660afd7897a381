use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;

use crate::{Operation, Outcome};

/// Writes a history to a file while clients run, so that it survives a crash of this process.
#[derive(Debug)]
pub struct Recorder {
    file: Mutex<File>,
    begun: Instant,
    next: AtomicU64,
}

impl Recorder {
    /// Creates a history in a new file.
    ///
    /// # Errors
    /// If the file exists or cannot be created.
    pub fn create(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().append(true).create_new(true).open(path)?;
        Ok(Self { file: Mutex::new(file), begun: Instant::now(), next: AtomicU64::new(1) })
    }

    /// Returns the time in nanoseconds since the start of the history.
    pub fn now(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Records an operation that is about to be sent, and assigns its number and time. Its outcome
    /// is unknown until it returns.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn invoke(&self, mut operation: Operation) -> io::Result<Operation> {
        operation.number = self.next.fetch_add(1, Ordering::Relaxed);
        operation.outcome = Outcome::Unknown;
        operation.position = None;
        operation.returned = u64::MAX;
        // Taken before the write, so that it is never later than the request.
        operation.invoked = self.now();
        self.write(&operation)?;
        Ok(operation)
    }

    /// Records the outcome of an operation that returns now.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn returned(&self, operation: &mut Operation) -> io::Result<()> {
        operation.returned = self.now();
        self.write(operation)
    }

    fn write(&self, operation: &Operation) -> io::Result<()> {
        let mut line = serde_json::to_vec(operation)?;
        line.push(b'\n');
        // A single write, so that a killed process leaves no partial line.
        self.file.lock().write_all(&line)
    }
}
