//! Gives the operator routes access to a node's measurements of its recent calls: the slow and failed commands, the
//! streams with the most contention ("hot streams"), and the profiler. `base::telemetry` takes the measurements.
//!
//! It also converts the text of an error to the form that may be stored, and back for an operator.

use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::Offset;

use crate::Node;
use crate::base::context::NodeContext;
use crate::base::error_pattern::pattern;
use crate::base::error_texts::shortened;
use crate::base::telemetry::{
    Contention, HotStream, HotStreams, NodeProfile, NotedCommands, SlowCommands,
};

/// The slow commands, the hot streams and the profiler of one node.
#[derive(Clone, Copy, Debug)]
pub struct Performance<'n>(&'n Node);

impl<'n> Performance<'n> {
    /// The measurements of `node`.
    pub fn of(node: &'n Node) -> Self {
        Self(node)
    }

    fn context(self) -> &'n Arc<NodeContext> {
        &self.0.0.context
    }

    /// Makes the node record slow and failed commands, hot streams, and the times of handlers without a `Tx`. Before
    /// this call, it records none of them.
    pub fn start_recording(self) {
        let context = self.context();
        let profiler = &context.supervisor.profiler;
        context.recorder.start(context.host.now());
        profiler.list_commands_on(context);
        self.0.register_metrics(|registry| profiler.plain_metrics.start(&context.host, registry));
    }

    /// True if the node measures how long each stage of a command takes. That needs `telemetry::start()`.
    pub fn has_stages(self) -> bool {
        self.context().tracer.is_some()
    }

    /// A command that takes at least this long counts as slow.
    pub fn slow_threshold(self) -> Duration {
        SlowCommands::threshold(self.context().tracer.as_deref())
    }

    /// Returns two lists of up to `most` entries each: the latest slow commands, and the latest failed commands. If
    /// `message` is given, the lists have only the commands of that name.
    ///
    /// The texts of their errors are decrypted for an operator, so they must not be stored or logged.
    pub fn slow_and_failed(self, message: Option<&str>, most: usize) -> [NotedCommands; 2] {
        SlowCommands::read(self.context(), message, most)
    }

    /// Converts the `text` of an error to the form that may be stored: shortened, and encrypted if the node has root
    /// keys for personal data.
    ///
    /// `since` is the offset up to which the journal was applied when the failed call began. If a person is erased
    /// after that offset, the text is no longer shown, since it may quote that person's data.
    pub fn kept_error(self, since: Offset, text: &str) -> String {
        let texts = &self.context().error_texts;
        let cleaned = texts.clean(texts.watch_since(since), text);
        shortened(&cleaned)
    }

    /// Decrypts a text from [`kept_error`](Self::kept_error) for an operator. The result must not be stored or logged.
    pub fn shown_error(self, mut text: String) -> String {
        self.context().error_texts.show(&mut text);
        text
    }

    /// The `text` of an error without numbers, ids and quoted parts. Errors with the same cause probably need the same
    /// remedy. The result may still contain data.
    pub fn cause_of(text: &str) -> String {
        pattern(&shortened(text))
    }

    /// The period that the counts of [`hot_streams`](Self::hot_streams) cover: about a minute, or less if recording has
    /// just begun.
    pub fn covered(self) -> Duration {
        self.context().recorder.covered(self.context().host.now())
    }

    /// Returns the contention of all streams together in the last minute, and a list of the hottest streams with up to
    /// `most` entries. The erasure of a person restarts the counts.
    pub fn hot_streams(self, most: usize) -> (Contention, Vec<HotStream>) {
        HotStreams::read(self.context(), most)
    }

    /// Starts the profile `id`, which times the calls that begin within the next `length`. Returns false if a profile
    /// with another id is running.
    pub fn start_profile(self, id: u64, length: Duration) -> bool {
        self.context().supervisor.profiler.start(&self.context().host, id, length)
    }

    /// The running or the last profile.
    pub fn profile(self) -> Option<NodeProfile> {
        self.context().supervisor.profiler.last()
    }
}
