//! [`Recorder`], which holds a node's lists of slow and failed commands and its counts of contended streams.

use std::sync::OnceLock;
use std::time::Duration;

use super::{HotStreams, SlowCommands};

/// What a node remembers of its recent commands, for operators. It records nothing until it is started.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    /// When recording began, on the clock of the host. Unset while the recorder is off.
    since: OnceLock<Duration>,
    pub(super) slow_commands: SlowCommands,
    pub(super) hot_streams: HotStreams,
}

impl Recorder {
    /// Switches the recorder on permanently. Further calls have no effect.
    pub(crate) fn start(&self, now: Duration) {
        self.since.get_or_init(|| now);
    }

    pub(super) fn is_on(&self) -> bool {
        self.since.get().is_some()
    }

    /// The length of the period that the counts of [`HotStreams`] cover. That is about a minute, or less if recording
    /// has just begun.
    pub(crate) fn covered(&self, now: Duration) -> Duration {
        self.since.get().map_or(Duration::ZERO, |since| HotStreams::covered(*since, now))
    }
}
