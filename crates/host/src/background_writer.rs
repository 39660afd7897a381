use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use crate::threads::spawn_os_thread;

/// The capacity of the queue: a few thousand log lines.
const QUEUE_BYTES: usize = 1 << 20;

/// The delay before a retry after `WouldBlock`.
const PAUSE: Duration = Duration::from_millis(10);

/// The number of lines that the writers of this process have dropped.
static LOST_LINES: AtomicU64 = AtomicU64::new(0);

/// Writes to a stream from its own thread, so that a write here neither blocks nor fails.
///
/// It is for logs, which must not delay or stop the program. Text that the stream does not accept in time
/// is dropped, and a line in its place tells how many lines are missing.
///
/// ```
/// use std::io::Write;
/// use std::time::Duration;
///
/// # fn main() -> std::io::Result<()> {
/// let mut log = catga_host::BackgroundWriter::stderr()?;
/// log.write_all(b"served\n")?;
/// log.wait_until_written(Duration::from_secs(1)); // before the process ends
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct BackgroundWriter(Arc<CloseOnDrop>);

/// Shared by the clones of a writer. Dropping the last clone ends the thread.
struct CloseOnDrop(Arc<Queue>);

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    /// Notified when text is added or written, and when the queue closes.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    waiting: Vec<u8>,
    /// Lines that did not fit since the thread last took text.
    dropped: u64,
    is_writing: bool,
    is_closed: bool,
    is_json: bool,
}

impl BackgroundWriter {
    /// Starts a thread that writes to `stream`.
    ///
    /// # Errors
    /// When the operating system cannot start a thread.
    pub fn new(stream: impl Write + Send + 'static) -> io::Result<Self> {
        crate::file_size_limit::survive_signal();
        let queue = Arc::<Queue>::default();
        let mut output = Output { stream, missing: 0, is_within_line: false, is_json: false };
        let own = queue.clone();
        let write = move || {
            let mut text = Vec::new();
            while let Some(dropped) = own.take(&mut text) {
                output.is_json = own.lock().is_json;
                output.write(&text, dropped);
            }
        };
        spawn_os_thread("log", Box::new(write))?;
        Ok(Self(Arc::new(CloseOnDrop(queue))))
    }

    /// A writer to the standard error of this process.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn stderr() -> io::Result<Self> {
        Self::standard(io::stderr())
    }

    /// A writer to the standard output of this process.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn stdout() -> io::Result<Self> {
        Self::standard(io::stdout())
    }

    /// Uses its own descriptor: a blocked write to `Stderr` or `Stdout` holds a lock, and would block all
    /// other writes to them.
    #[cfg(unix)]
    fn standard(stream: impl std::os::fd::AsFd) -> io::Result<Self> {
        Self::new(std::fs::File::from(stream.as_fd().try_clone_to_owned()?))
    }

    #[cfg(not(unix))]
    fn standard(stream: impl Write + Send + 'static) -> io::Result<Self> {
        Self::new(stream)
    }

    /// Reports dropped lines by a JSON object, for a stream with one object on each line.
    pub fn report_as_json(&self) {
        self.0.0.lock().is_json = true;
    }

    /// How many lines all writers of this process have dropped.
    pub fn lost_lines() -> u64 {
        LOST_LINES.load(Ordering::Relaxed)
    }

    /// Waits until all text is written or dropped, for at most `wait`. False after a timeout.
    pub fn wait_until_written(&self, wait: Duration) -> bool {
        let is_busy = |state: &mut State| state.is_writing || !state.waiting.is_empty();
        let CloseOnDrop(queue) = &*self.0;
        let waited = queue.changed.wait_timeout_while(queue.lock(), wait, is_busy);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }
}

impl Write for BackgroundWriter {
    /// Queues all of `text`, or drops all of it if the queue is full.
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let CloseOnDrop(queue) = &*self.0;
        let mut state = queue.lock();
        if text.len() <= QUEUE_BYTES - state.waiting.len() {
            state.waiting.extend_from_slice(text);
            queue.changed.notify_all();
        } else {
            state.dropped += count_lost(text);
        }
        Ok(text.len())
    }

    /// Does nothing: see [`wait_until_written`](Self::wait_until_written).
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for text and replaces `text` with it. Returns how many lines were dropped after it; None when
    /// the queue is closed and empty.
    fn take(&self, text: &mut Vec<u8>) -> Option<u64> {
        text.clear();
        let mut state = self.lock();
        state.is_writing = false;
        self.changed.notify_all();
        let is_idle = |state: &mut State| state.waiting.is_empty() && !state.is_closed;
        let waited = self.changed.wait_while(state, is_idle);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        if state.waiting.is_empty() {
            return None;
        }
        state.is_writing = true;
        std::mem::swap(&mut state.waiting, text);
        Some(std::mem::take(&mut state.dropped))
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.lock().is_closed = true;
        self.0.changed.notify_all();
    }
}

struct Output<W> {
    stream: W,
    /// Dropped lines that are not reported yet.
    missing: u64,
    /// True if the last line has no line end yet.
    is_within_line: bool,
    is_json: bool,
}

impl<W: Write> Output<W> {
    /// Writes `text`, and reports the `dropped` lines that followed it.
    fn write(&mut self, text: &[u8], dropped: u64) {
        self.report_missing();
        let written = self.write_some(text);
        self.missing += count_lost(&text[written..]) + dropped;
        self.report_missing();
    }

    fn report_missing(&mut self) {
        if self.missing == 0 {
            return;
        }
        let missing = self.missing;
        let end = if self.is_within_line { "\n" } else { "" };
        let message =
            format!("{missing} lines are missing here: writing them failed or took too long");
        let report = if self.is_json {
            format!("{end}{{\"level\":\"WARN\",\"message\":\"{message}\"}}\n")
        } else {
            format!("{end}WARN {message}\n")
        };
        if self.write_some(report.as_bytes()) == report.len() {
            self.missing = 0;
        }
    }

    /// Writes as much of `text` as the stream accepts, and returns how many bytes that was.
    fn write_some(&mut self, text: &[u8]) -> usize {
        let mut written = 0;
        while written < text.len() {
            match self.stream.write(&text[written..]) {
                Ok(0) => break,
                Ok(some) => written += some,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // Another process that shares the stream has made it non-blocking.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => thread::sleep(PAUSE),
                Err(_) => break,
            }
        }
        if let Some(last) = text[..written].last() {
            self.is_within_line = *last != b'\n';
        }
        written
    }
}

/// Counts the lines of `text` as lost, and returns their number.
fn count_lost(text: &[u8]) -> u64 {
    let lines = text.iter().filter(|byte| **byte == b'\n').count() as u64;
    LOST_LINES.fetch_add(lines, Ordering::Relaxed);
    lines
}

crate::debug_fields!(BackgroundWriter { .. });

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::sync::mpsc::{self, Receiver, channel};

    use super::*;

    const SOON: Duration = Duration::from_secs(10);

    /// Answers each write with the next result from the channel.
    struct ScriptedStream(Receiver<io::Result<()>>, Arc<Mutex<Vec<u8>>>);

    impl Write for ScriptedStream {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            self.0.recv().unwrap_or(Ok(()))?;
            self.1.lock().expect("not poisoned").extend_from_slice(text);
            Ok(text.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    type Results = mpsc::Sender<io::Result<()>>;

    fn scripted() -> (BackgroundWriter, Results, impl Fn() -> String) {
        let (results, receiver) = channel();
        let written = Arc::<Mutex<Vec<u8>>>::default();
        let stream = ScriptedStream(receiver, written.clone());
        let writer = BackgroundWriter::new(stream).expect("a thread");
        let written = move || {
            String::from_utf8(written.lock().expect("not poisoned").clone()).expect("Unicode")
        };
        (writer, results, written)
    }

    #[test]
    fn a_blocked_reader_delays_no_write_and_dropped_lines_are_counted() {
        let (reader, pipe) = io::pipe().expect("a pipe");
        let mut log = BackgroundWriter::new(pipe).expect("a thread");
        let line = [b"x".repeat(1023), b"\n".to_vec()].concat();
        for _ in 0..4096 {
            log.write_all(&line).expect("a write never fails");
        }
        assert!(!log.wait_until_written(Duration::from_millis(1)), "nothing is read");
        assert!(BackgroundWriter::lost_lines() >= 1024, "they count while the stream is blocked");
        drop(log);

        let mut kept = 0;
        let mut missing = 0;
        for line in BufReader::new(reader).lines().map(|line| line.expect("read")) {
            match line.strip_prefix("WARN ").and_then(|report| report.split(' ').next()) {
                Some(count) => missing += count.parse::<u64>().expect("a number"),
                None => kept += 1,
            }
        }
        assert_eq!(kept + missing, 4096);
        assert!(kept >= 1024 && missing > 0, "{kept} lines were kept");
    }

    #[test]
    fn writing_continues_after_a_stream_has_failed() {
        let (mut log, results, written) = scripted();
        let mut write = |line: &str, answers: Vec<io::Result<()>>| {
            answers.into_iter().for_each(|answer| results.send(answer).expect("the thread runs"));
            log.write_all(line.as_bytes()).expect("a write never fails");
            assert!(log.wait_until_written(SOON));
        };
        let full = || Err(io::ErrorKind::StorageFull.into());
        write("one\n", vec![Ok(())]);
        write("two\nthree\n", vec![full(), full()]);
        write("four\n", vec![Ok(()), Err(io::ErrorKind::WouldBlock.into()), Ok(())]);
        let report = "WARN 2 lines are missing here: writing them failed or took too long";
        assert_eq!(written(), format!("one\n{report}\nfour\n"));

        log.report_as_json();
        results.send(full()).expect("the thread runs");
        drop(results);
        log.write_all(b"{}\n").expect("a write never fails");
        assert!(log.wait_until_written(SOON));
        assert!(written().contains("\n{\"level\":\"WARN\",\"message\":\"1 lines are missing"));
    }

    #[test]
    fn a_closed_reader_is_not_an_error() {
        let (reader, pipe) = io::pipe().expect("a pipe");
        drop(reader);
        let mut log = BackgroundWriter::new(pipe).expect("a thread");
        log.write_all(b"it is dropped\n").expect("a write never fails");
        assert!(log.wait_until_written(SOON));
    }
}
