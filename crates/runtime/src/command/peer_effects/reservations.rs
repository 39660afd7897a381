use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_core::{NodeName, StreamName};
use parking_lot::Mutex;

/// How long a reservation lasts after the last effect of its node on the stream.
const LIFETIME: Duration = Duration::from_secs(1);

/// The maximum number of reserved streams. Commands on other streams just conflict more often.
const STREAMS_MAX: usize = 1024;

/// Assigns a contended stream to one node, where its commands queue up if the leader lacks their handler. Otherwise
/// the node with the lowest latency to the leader would win each conflict.
#[derive(Debug, Default)]
pub(crate) struct Reservations(Mutex<VecMap<StreamName, (NodeName, Duration)>>);

impl Reservations {
    /// Returns the node that has reserved `stream`, unless it is `from`. Renews a reservation of `from`.
    pub(crate) fn check(
        &self,
        stream: &StreamName,
        from: &NodeName,
        now: Duration,
    ) -> Option<NodeName> {
        let mut reserved = self.0.lock();
        let (node, until) = reserved.get_mut(stream).filter(|(_, until)| *until > now)?;
        if node != from {
            return Some(node.clone());
        }
        *until = now + LIFETIME;
        None
    }

    /// Reserves `stream` for `from`, whose effect has conflicted on it, or returns the node that has reserved it.
    pub(crate) fn reserve(
        &self,
        stream: &StreamName,
        from: &NodeName,
        now: Duration,
    ) -> Option<NodeName> {
        let mut reserved = self.0.lock();
        if let Some((node, _)) = reserved.get(stream).filter(|(_, until)| *until > now) {
            return (node != from).then(|| node.clone());
        }
        reserved.retain(|_, (_, until)| *until > now);
        if reserved.len() < STREAMS_MAX {
            reserved.insert(stream.clone(), (from.clone(), now + LIFETIME));
        }
        None
    }
}
