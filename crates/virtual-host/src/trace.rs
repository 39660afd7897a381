use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{self, Handle};
use tokio::time::Instant;

/// The events of a run, in order and with their virtual time. Two runs with one seed have the same trace.
///
/// By default it keeps only a hash, which is cheap. Clones share the trace; [`named`](Self::named) clones add a name
/// to each line, so that several machines can share it.
///
/// ```
/// use catga_virtual_host::Trace;
///
/// let trace = Trace::new();
/// trace.keep_lines();
/// trace.named("n1").note(format_args!("elected in term {}", 3));
/// assert_eq!(trace.lines(), ["       0.000 n1 elected in term 3"]);
/// let same = Trace::new();
/// same.named("n1").note("elected in term 3");
/// assert_eq!(same.hash(), trace.hash());
/// ```
#[derive(Clone, Default)]
pub struct Trace {
    name: Arc<str>,
    /// Locked for one line.
    state: Arc<Mutex<TraceState>>,
}

#[derive(Default)]
struct TraceState {
    /// The hasher of std is fast even without optimisation, and its keys are constant.
    hasher: DefaultHasher,
    notes: u64,
    clock: Clock,
    lines: Option<Vec<String>>,
}

impl Trace {
    /// An empty trace.
    pub fn new() -> Self {
        Self::default()
    }

    /// The same trace, which adds `name` to each line.
    #[must_use]
    pub fn named(&self, name: &str) -> Self {
        Self { name: name.into(), state: Arc::clone(&self.state) }
    }

    /// Keeps all later lines for [`lines`](Self::lines).
    pub fn keep_lines(&self) {
        self.state.lock().lines.get_or_insert_default();
    }

    /// Adds a line with the time of the current tokio runtime, in milliseconds since the first line. Outside a runtime
    /// the time does not advance.
    pub fn note(&self, what: impl fmt::Display) {
        let mut state = self.state.lock();
        let state = &mut *state;
        let ms = state.clock.now().as_secs_f64() * 1000.0;
        state.notes += 1;
        let space = if self.name.is_empty() { "" } else { " " };
        let line = format_args!("{ms:>12.3} {}{space}{what}", self.name);
        let hashed = writeln!(HashWriter(&mut state.hasher), "{line}");
        hashed.expect("a hasher accepts all bytes");
        if let Some(lines) = &mut state.lines {
            lines.push(line.to_string());
        }
    }

    /// A hash of all lines. It is only comparable within one build.
    pub fn hash(&self) -> u64 {
        self.state.lock().hasher.finish()
    }

    /// The number of lines.
    pub fn notes(&self) -> u64 {
        self.state.lock().notes
    }

    /// The lines since [`keep_lines`](Self::keep_lines).
    pub fn lines(&self) -> Vec<String> {
        self.state.lock().lines.clone().unwrap_or_default()
    }
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let notes = self.notes();
        let hash = self.hash();
        f.debug_struct("Trace").field("notes", &notes).field("hash", &hash).finish_non_exhaustive()
    }
}

/// The time since the first line. Each runtime has its own clock: in the next runtime the time continues
/// where it stopped, because the time between them is not deterministic.
#[derive(Default)]
struct Clock {
    start: Option<(runtime::Id, Instant)>,
    before: Duration,
    now: Duration,
}

impl Clock {
    fn now(&mut self) -> Duration {
        if let Ok(runtime) = Handle::try_current() {
            let id = runtime.id();
            let now = Instant::now();
            let start = match self.start {
                Some((of, start)) if of == id => start,
                _ => {
                    self.before = self.now;
                    self.start = Some((id, now));
                    now
                }
            };
            self.now = self.before + now.saturating_duration_since(start);
        }
        self.now
    }
}

struct HashWriter<'a>(&'a mut DefaultHasher);

impl fmt::Write for HashWriter<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}
