use std::collections::BTreeMap;

use crate::Topic;
use crate::batch::FrameBatch;
use crate::chunks::Chunks;
use crate::frame::{FrameType, Header, PAYLOAD_MAX};
use crate::lane::{LANES, Lane};

/// Queues outgoing messages by lane. It has no limit of its own: each message holds a permit `P`.
#[derive(Debug)]
pub(crate) struct SendQueue<P> {
    lanes: [Queue<P>; LANES],
    /// While true, no new message is started.
    paused: bool,
}

#[derive(Debug)]
struct Queue<P> {
    /// The message of which some fragments are sent.
    started: Option<OutgoingMessage<P>>,
    /// Keyed by send position.
    waiting: BTreeMap<u64, OutgoingMessage<P>>,
}

#[derive(Debug)]
pub(crate) struct OutgoingMessage<P> {
    pub(crate) kind: FrameType,
    pub(crate) topic: Topic,
    pub(crate) maybe_executed: bool,
    pub(crate) number: u64,
    pub(crate) chunks: Chunks,
    /// Released when the message is sent.
    pub(crate) permit: P,
}

impl<P> SendQueue<P> {
    pub(crate) fn new() -> Self {
        let empty = || Queue { started: None, waiting: BTreeMap::new() };
        Self { lanes: [empty(), empty(), empty()], paused: false }
    }

    /// Stops or resumes starting messages.
    pub(crate) fn pause(&mut self, paused: bool) {
        self.paused = paused;
    }

    /// Adds a message, which is sent after those of its lane with a lower `position`.
    pub(crate) fn push(&mut self, position: u64, message: OutgoingMessage<P>) {
        self.lanes[Lane::of(message.topic).index()].waiting.insert(position, message);
    }

    /// Removes a message that is not started.
    pub(crate) fn cancel(&mut self, topic: Topic, position: u64) -> Option<OutgoingMessage<P>> {
        self.lanes[Lane::of(topic).index()].waiting.remove(&position)
    }

    /// The number of messages that are not started.
    pub(crate) fn waiting(&self) -> usize {
        self.lanes.iter().map(|queue| queue.waiting.len()).sum()
    }

    /// Drops the messages that are partly sent.
    pub(crate) fn drop_started(&mut self) {
        self.lanes.iter_mut().for_each(|queue| queue.started = None);
    }

    /// Moves the next fragments to `batch`, the most urgent lane first. A message is dropped if `start`
    /// returns false for it.
    pub(crate) fn fill(
        &mut self,
        batch: &mut FrameBatch<P>,
        mut start: impl FnMut(u64, &OutgoingMessage<P>) -> bool,
    ) {
        for (lane, queue) in self.lanes.iter_mut().enumerate() {
            while !batch.is_full() {
                let message = match queue.started.take() {
                    Some(message) => message,
                    None if self.paused => break,
                    None => match queue.waiting.pop_first() {
                        None => break,
                        Some((position, message)) if start(position, &message) => message,
                        Some(_) => continue,
                    },
                };
                queue.started = message.next_fragment(batch);
                if lane == Lane::Bulk.index() {
                    // Ends the batch, so that an urgent message waits for one bulk fragment instead of a full batch.
                    return;
                }
            }
        }
    }
}

impl<P> OutgoingMessage<P> {
    /// Moves the next fragment to `batch` and returns the rest of the message.
    fn next_fragment(mut self, batch: &mut FrameBatch<P>) -> Option<Self> {
        let mut payload = Vec::new();
        self.chunks.take(PAYLOAD_MAX, &mut payload);
        let last = self.chunks.remaining() == 0;
        let Self { kind, maybe_executed, number, .. } = self;
        let header = Header { kind, topic: Some(self.topic), last, maybe_executed, number };
        batch.push(&header, payload);
        if last {
            batch.release_after(self.permit);
            return None;
        }
        Some(self)
    }
}
