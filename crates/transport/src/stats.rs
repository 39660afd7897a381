use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::{Address, LinkState, Protocol};

/// Statistics of the link to one address, and of the inbound connections from there, since this node
/// started.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkStats {
    /// The address of the peer.
    pub address: Address,
    /// The state of the link.
    pub state: LinkState,
    /// The protocol version of the last outbound connection.
    pub protocol: Option<Protocol>,
    /// Bytes that were sent.
    pub sent_bytes: u64,
    /// Frames that were sent.
    pub sent_frames: u64,
    /// Bytes that were received.
    pub received_bytes: u64,
    /// Frames that were received.
    pub received_frames: u64,
    /// Requests that are still queued.
    pub waiting: usize,
    /// Requests that are sent at least partly and have no response.
    pub unanswered: usize,
    /// How often the outbound connection was replaced.
    pub reconnects: u64,
    /// The round-trip time of pings. It rises over several pings, so that one pause of a process does not count.
    pub round_trip: Option<Duration>,
}

/// Counters for [`LinkStats`]. Relaxed, because they order nothing.
#[derive(Debug, Default)]
pub(crate) struct LinkCounters {
    sent_bytes: AtomicU64,
    sent_frames: AtomicU64,
    received_bytes: AtomicU64,
    received_frames: AtomicU64,
    connections: AtomicU64,
    /// In microseconds plus one. Zero means that there is none.
    round_trip_us: AtomicU64,
}

impl LinkCounters {
    pub(crate) fn sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn sent_frames(&self, frames: u64) {
        self.sent_frames.fetch_add(frames, Ordering::Relaxed);
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn received_frame(&self) {
        self.received_frames.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn connected(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn ping_answered(&self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX - 1);
        let most = match self.round_trip_us.load(Ordering::Relaxed) {
            0 => u64::MAX,
            former => former.saturating_mul(2),
        };
        self.round_trip_us.store(most.min(us + 1), Ordering::Relaxed);
    }

    /// See [`LinkStats::round_trip`].
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.round_trip_us.load(Ordering::Relaxed).checked_sub(1).map(Duration::from_micros)
    }

    /// Adds the counters to `stats`.
    pub(crate) fn fill(&self, stats: LinkStats) -> LinkStats {
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        LinkStats {
            sent_bytes: load(&self.sent_bytes),
            sent_frames: load(&self.sent_frames),
            received_bytes: load(&self.received_bytes),
            received_frames: load(&self.received_frames),
            reconnects: load(&self.connections).saturating_sub(1),
            round_trip: self.round_trip(),
            ..stats
        }
    }
}
