use catga_core::{EventMeta, payload_hash};
use prost::Message;

/// Where a chain of sends and sagas began. Its sagas get the events from there on, however late they begin.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Cause {
    /// The offset from which events count; none until the first job of the chain knows its own.
    #[prost(uint64, optional, tag = "1")]
    pub(crate) offset: Option<u64>,
    /// The stream of the event that began the chain, if one did.
    #[prost(string, tag = "2")]
    stream: String,
    #[prost(uint64, tag = "3")]
    version: u64,
    /// The hashes of the names of the commands in the chain.
    #[prost(fixed32, repeated, tag = "4")]
    commands: Vec<u32>,
}

impl Cause {
    pub(crate) fn of_event(event: &EventMeta) -> Self {
        let (offset, stream) = (Some(event.position.offset.0), event.stream.to_string());
        Self { offset, stream, version: event.version, commands: Vec::new() }
    }

    /// The version of `stream` after which events count. The event that began the chain does not.
    pub(crate) fn version_in(&self, stream: &str) -> u64 {
        if self.stream == stream { self.version } else { 0 }
    }

    /// Adds a command to the chain. Returns false if the chain has had it before.
    pub(crate) fn add(&mut self, command: &str) -> bool {
        let hash = payload_hash(command.as_bytes()) as u32;
        let is_new = !self.commands.contains(&hash);
        self.commands.extend(is_new.then_some(hash));
        is_new
    }

    /// Counts events from `offset`, or from the next job. A chain that repeats must do so, or the sagas of all its
    /// rounds would get the same first event.
    pub(crate) fn begin_again(&mut self, offset: Option<u64>) {
        (self.offset, self.stream, self.version) = (offset, String::new(), 0);
    }
}
