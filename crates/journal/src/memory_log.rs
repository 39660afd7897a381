use std::fmt;

use bytes::Bytes;
use catga_vocabulary::{Fault, FaultCode, NodeName};
use parking_lot::Mutex;

use crate::{
    AppendError, AppendRejection, Applier, Delivered, Guarantees, Leadership, Log, LogIndex, Role,
    Survives,
};

/// The only term, since this node is always the leader.
const TERM: u64 = 1;

/// A log in memory with a single node, which is always the leader. It is lost with the process.
///
/// `append` applies the entry synchronously, without a task or a wake-up. No entries are stored,
/// since this log cannot restart.
pub struct MemoryLog {
    node: NodeName,
    limits: LogLimits,
    /// Held while an entry is applied, which fixes the order of the appends.
    state: Mutex<State>,
}

struct State {
    applier: Box<dyn Applier>,
    last: u64,
    /// Also set while the applier runs, so that it is never called again after a panic.
    stopped: bool,
}

/// The limits of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogLimits {
    /// The maximum size of an entry; 16 MiB by default.
    pub entry_bytes_max: usize,
}

impl Default for LogLimits {
    fn default() -> Self {
        Self { entry_bytes_max: 16 << 20 }
    }
}

impl LogLimits {
    /// Sets the maximum size of an entry.
    #[must_use]
    pub fn with_entry_bytes_max(mut self, bytes: usize) -> Self {
        self.entry_bytes_max = bytes;
        self
    }
}

impl MemoryLog {
    /// Opens a log that delivers to `applier` and continues after its last entry.
    pub fn open(node: NodeName, applier: impl Applier, limits: LogLimits) -> Self {
        let last = applier.applied().map_or(0, |applied| applied.index);
        Self {
            node,
            limits,
            state: Mutex::new(State { applier: Box::new(applier), last, stopped: false }),
        }
    }

    fn append_now(&self, entry: Bytes) -> Result<LogIndex, AppendError> {
        let limit = self.limits.entry_bytes_max;
        if entry.len() > limit {
            return Err(AppendError::Refused(AppendRejection::TooLarge { limit }));
        }
        let mut state = self.state.lock();
        if state.stopped {
            return Err(AppendError::Refused(AppendRejection::Stopped));
        }
        state.stopped = true;
        state.last += 1;
        let index = LogIndex { term: TERM, index: state.last };
        let applied = state.applier.apply(&[Delivered { index, entry }]);
        // In doubt, since the applier may have applied a part of the entry.
        applied
            .map_err(|fault| AppendError::InDoubt(format!("cannot apply {index:?}: {fault}")))?;
        state.stopped = false;
        Ok(index)
    }
}

impl Log for MemoryLog {
    async fn append(&self, entry: Bytes) -> Result<LogIndex, AppendError> {
        self.append_now(entry)
    }

    async fn read_index(&self) -> Result<LogIndex, Fault> {
        let state = self.state.lock();
        if state.stopped {
            let message = "cannot confirm the read index: the log has stopped";
            return Err(Fault::new(FaultCode::ShuttingDown, message));
        }
        Ok(LogIndex { term: TERM, index: state.last })
    }

    fn leadership(&self) -> Leadership {
        Leadership { term: TERM, role: Role::Leader, leader: Some(self.node.clone()) }
    }

    fn term(&self) -> u64 {
        TERM
    }

    async fn trim(&self, _upto: LogIndex) {
        // No entries are stored.
    }

    fn guarantees(&self) -> Guarantees {
        let remedy = "add `.data_dir(…)` to the builder, or set DATA_DIR if it has `.config(…)`";
        Guarantees::weak("memory", Survives::Nothing, remedy)
    }

    async fn shutdown(&self) {
        self.state.lock().stopped = true;
    }
}

impl fmt::Debug for MemoryLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.lock();
        f.debug_struct("MemoryLog")
            .field("node", &self.node)
            .field("last", &state.last)
            .field("stopped", &state.stopped)
            .finish_non_exhaustive()
    }
}
