use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host};
use catga_journal::PeerError;
use catga_raft::{Address, LinkState, Peer, PeerTransport, Peers, Recipient, Serve, Topic};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::address;

/// Counts the requests between the nodes, and loses or corrupts some on demand.
#[derive(Clone, Default)]
pub(crate) struct Traffic(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The requests that may have been handled.
    handled: HashMap<Topic, usize>,
    /// The bytes of snapshots in them.
    snapshot_bytes: usize,
    /// Requests of these topics are lost once so many were handled.
    lost: HashMap<Topic, usize>,
    /// Nodes that receive heartbeats but no entries.
    starved: HashSet<Address>,
    /// Nodes whose requests are lost, but not their answers.
    muted: HashSet<Address>,
    /// Flips a bit of the next part of a snapshot once so many were handled.
    flip: Option<usize>,
    /// How late the tasks that serve appends begin, by turns.
    append_delays: Vec<Duration>,
}

impl Traffic {
    /// The links of the node at `from`.
    pub(crate) fn over(&self, from: Address, links: &PeerTransport) -> Arc<dyn Peers> {
        Arc::new(Links { from, links: links.clone(), traffic: self.clone() })
    }

    /// The handler of a node.
    pub(crate) fn before(&self, handler: Arc<dyn Serve>) -> Arc<dyn Serve> {
        Arc::new(Handler { handler, traffic: self.clone(), appends: AtomicUsize::new(0) })
    }

    /// Lets each node begin the tasks that serve appends late, by each of `delays` in turn.
    pub(crate) fn delay_appends(&self, delays: &[Duration]) {
        self.0.lock().append_delays = delays.to_vec();
    }

    /// The number of requests of `topic` that reached their node.
    pub(crate) fn handled(&self, topic: Topic) -> usize {
        self.0.lock().handled.get(&topic).copied().unwrap_or_default()
    }

    pub(crate) fn snapshot_bytes(&self) -> usize {
        self.0.lock().snapshot_bytes
    }

    /// Loses all requests of `topic` after `count` more were handled.
    pub(crate) fn lose_after(&self, topic: Topic, count: usize) {
        let handled = self.handled(topic);
        self.0.lock().lost.insert(topic, handled + count);
    }

    /// Loses all entries sent to `node`, but not heartbeats.
    pub(crate) fn starve(&self, node: usize) {
        self.0.lock().starved.insert(address(node));
    }

    /// Loses all requests of `node`.
    pub(crate) fn mute(&self, node: usize) {
        self.0.lock().muted.insert(address(node));
    }

    /// Loses nothing any more.
    pub(crate) fn heal(&self) {
        let mut state = self.0.lock();
        (state.lost, state.starved, state.muted) = Default::default();
    }

    /// Corrupts a part of a snapshot after `count` more requests.
    pub(crate) fn flip_after(&self, count: usize) {
        let handled = self.handled(Topic::Snapshot);
        self.0.lock().flip = Some(handled + count);
    }

    pub(crate) fn has_flipped(&self) -> bool {
        self.0.lock().flip.is_none()
    }
}

/// The links of one node.
struct Links {
    from: Address,
    links: PeerTransport,
    traffic: Traffic,
}

impl Peers for Links {
    fn call(
        &self,
        to: &Recipient,
        topic: Topic,
        mut request: Vec<Bytes>,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let handled = self.traffic.handled(topic);
        let mut state = self.traffic.0.lock();
        if state.lost.get(&topic).is_some_and(|most| handled >= *most)
            || state.muted.contains(&self.from)
            || topic == Topic::Append && state.starved.contains(&to.address)
        {
            return Box::pin(async move {
                tokio::time::sleep(within).await;
                Err(PeerError::TimedOut)
            });
        }
        let mut part = 0;
        if topic == Topic::Snapshot {
            // The chunk after the head is the data.
            part = request.get(1).map_or(0, Bytes::len);
            if part > 0 && state.flip.take_if(|after| handled >= *after).is_some() {
                let mut changed = request[1].to_vec();
                changed[part / 2] ^= 4;
                request[1] = changed.into();
            }
        }
        drop(state);
        let call = self.links.call(to, topic, request, within);
        let traffic = self.traffic.clone();
        Box::pin(async move {
            let answer = call.await;
            if !matches!(answer, Err(PeerError::NotSent(_))) {
                let mut state = traffic.0.lock();
                *state.handled.entry(topic).or_default() += 1;
                state.snapshot_bytes += part;
            }
            answer
        })
    }

    fn thread(&self) -> Option<Arc<dyn Host>> {
        self.links.thread()
    }

    fn link(&self, address: &Address) -> watch::Receiver<LinkState> {
        self.links.link(address)
    }
}

/// The handler of one node.
struct Handler {
    handler: Arc<dyn Serve>,
    traffic: Traffic,
    appends: AtomicUsize,
}

impl Serve for Handler {
    fn serve(
        &self,
        from: &Peer,
        topic: Topic,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        let serving = self.handler.serve(from, topic, request);
        let delays = &self.traffic.0.lock().append_delays;
        if topic != Topic::Append || delays.is_empty() {
            return serving;
        }
        let delay = delays[self.appends.fetch_add(1, Ordering::Relaxed) % delays.len()];
        Box::pin(async move {
            tokio::time::sleep(delay).await;
            serving.await
        })
    }
}
