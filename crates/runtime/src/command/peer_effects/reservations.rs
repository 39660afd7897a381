//! Lets the leader reserve a contended stream for one balanced follower (a follower that runs handlers itself). All
//! commands on the stream then queue up at that follower.
//!
//! This matters only if the leader lacks the command's handler; otherwise the commands queue up at the leader. If two
//! followers kept running commands on one stream, the follower with the lower latency to the leader would win every
//! conflict. So the first follower that loses a conflict gets the stream, and the other followers send their commands
//! there.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_vocabulary::{NodeName, StreamName};
use parking_lot::Mutex;

/// How long a reservation lasts after the reserving node's last effect on the stream.
const LIFETIME: Duration = Duration::from_secs(1);

/// The maximum number of reserved streams. Commands on further streams just conflict more often.
const STREAMS_MAX: usize = 1024;

/// The reserved streams. Expired reservations stay in the map until another stream is reserved.
#[derive(Debug, Default)]
pub(crate) struct Reservations(Mutex<BTreeMap<StreamName, Reservation>>);

#[derive(Debug)]
struct Reservation {
    /// The follower at which the commands on the stream queue up.
    node: NodeName,
    /// When the reservation expires, on the host's clock.
    until: Duration,
}

impl Reservations {
    /// Returns the node that has reserved `stream`, unless that is `from`, the sender of an effect. A reservation of
    /// `from` is renewed instead.
    pub(crate) fn check(
        &self,
        stream: &StreamName,
        from: &NodeName,
        now: Duration,
    ) -> Option<NodeName> {
        let mut by_stream = self.0.lock();
        let reservation = by_stream.get_mut(stream)?;
        if reservation.until <= now {
            return None;
        }
        if reservation.node != *from {
            return Some(reservation.node.clone());
        }
        reservation.until = now + LIFETIME;
        None
    }

    /// Reserves `stream` for `from`, whose effect has just conflicted. If another node has already reserved the stream,
    /// returns that node instead.
    pub(crate) fn reserve(
        &self,
        stream: &StreamName,
        from: &NodeName,
        now: Duration,
    ) -> Option<NodeName> {
        let mut by_stream = self.0.lock();
        if let Some(Reservation { node, until }) = by_stream.get(stream)
            && *until > now
        {
            return (node != from).then(|| node.clone());
        }

        by_stream.retain(|_, reservation| reservation.until > now);
        if by_stream.len() < STREAMS_MAX {
            let reservation = Reservation { node: from.clone(), until: now + LIFETIME };
            by_stream.insert(stream.clone(), reservation);
        }
        None
    }
}
