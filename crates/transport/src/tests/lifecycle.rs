use std::io;
use std::net::SocketAddr;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Connection, Files, Host, Listener, Task};
use catga_journal::PeerError;
use catga_virtual_host::VirtualHost;

use super::network::TestNetwork;
use super::node::{
    Node, SECOND, address, connected_nodes, context, ms, options, spawn_calls, test_peer,
};
use crate::disconnect_reason::DisconnectReason;
use crate::keepalive::Keepalive;
use crate::stats::LinkCounters;
use crate::{LinkState, Peers, Topic, TransportOptions};

#[tokio::test(start_paused = true)]
async fn a_crash_is_detected_at_once_and_the_link_recovers_after_a_restart() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    let held = spawn_calls(vec![one.call(&two, Topic::Application, "hold")]);
    one.host.sleep(ms(5)).await;
    let address = two.address.clone();
    let crashed_at = one.host.now();
    two.kill().await;
    assert_eq!(
        one.wait_until(&address, |state| *state != LinkState::Up(test_peer(2))).await,
        LinkState::Crashed
    );
    assert!(one.host.now() - crashed_at < ms(5), "{:?}", one.host.now() - crashed_at);
    let results = held.await;
    assert!(matches!(results[..], [Err(PeerError::Unknown(_))]), "{results:?}");

    // A queued request is sent to the next process.
    let later = one.call_within(&address, Topic::Application, "later", SECOND * 5);
    let later = spawn_calls(vec![later]);
    one.host.sleep(SECOND).await;
    let two = Node::start(&net, 2);
    assert_eq!(later.await, [Ok(Bytes::from("later"))]);
    assert_eq!(one.state(&address), LinkState::Up(test_peer(2)));
    assert_eq!(two.handler.requests().len(), 1);
    assert_eq!(one.transport.stats()[0].reconnects, 1);
}

/// The backoff after short connections must not delay the detection.
#[tokio::test(start_paused = true)]
async fn a_crash_is_detected_at_once_after_several_short_connections() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    for _ in 0..7 {
        net.reset("node2:1");
        let again = one.call_within(&two.address, Topic::Application, "x", SECOND * 3);
        assert_eq!(again.await, Ok("x".into()));
    }
    let address = two.address.clone();
    let crashed_at = one.host.now();
    two.kill().await;
    one.wait_until(&address, |state| *state == LinkState::Crashed).await;
    assert!(one.host.now() - crashed_at < ms(5), "{:?}", one.host.now() - crashed_at);
}

#[tokio::test(start_paused = true)]
async fn a_broken_connection_is_replaced_without_a_state_change() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    let mut link = one.transport.link(&two.address);
    link.mark_unchanged();
    let held = spawn_calls(vec![one.call(&two, Topic::Log, "hold")]);
    one.host.sleep(ms(5)).await;
    net.reset("node2:1");
    assert!(matches!(held.await[..], [Err(PeerError::Unknown(_))]));
    assert_eq!(one.call(&two, Topic::Log, "x").await, Ok("x".into()));
    assert_eq!(one.transport.stats()[0].reconnects, 1);
    assert!(!link.has_changed().expect("an open transport"));
    // The connection in the other direction is not affected.
    assert_eq!(two.transport.stats()[0].reconnects, 0);
}

#[tokio::test(start_paused = true)]
async fn queued_requests_are_sent_on_the_next_connection() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    net.freeze("node2:1");
    // Longer than the buffer of the stream and a write, so that the next requests stay in the queue.
    let started = spawn_calls(vec![one.call(&two, Topic::Append, vec![0; 1 << 20])]);
    let queued =
        spawn_calls((0..9).map(|n| one.call(&two, Topic::Append, format!("{n}"))).collect());
    one.host.sleep(ms(10)).await;
    net.reset("node2:1");
    net.thaw("node2:1");
    assert!(matches!(started.await[..], [Err(PeerError::Unknown(_))]));
    let queued: Vec<_> =
        queued.await.into_iter().map(|result| result.expect("a response")).collect();
    assert_eq!(queued, (0..9).map(|n| Bytes::from(format!("{n}"))).collect::<Vec<_>>());
    let handled = two.handler.requests().into_iter().map(|(_, request)| request);
    assert_eq!(handled.collect::<Vec<_>>(), queued);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_sends_nothing_is_unresponsive() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    one.host.sleep(ms(1010)).await;
    assert_eq!(one.state(&two.address), LinkState::Up(test_peer(2)));
    let pending = one.call_within(&two.address, Topic::Append, "hold", SECOND * 5);
    let pending = spawn_calls(vec![pending]);
    one.host.sleep(ms(10)).await;
    let cut = one.host.now();
    net.freeze("node2:1");
    net.drop_connects("node2:1");
    let state = one.wait_until(&two.address, |state| *state != LinkState::Up(test_peer(2))).await;
    assert_eq!(state, LinkState::Unresponsive);
    let took = one.host.now() - cut;
    assert!(took >= ms(70) && took <= ms(110), "{took:?}");
    assert!(matches!(pending.await[..], [Err(PeerError::Unknown(_))]));
    one.host.sleep(SECOND * 3).await;
    assert_eq!(one.state(&two.address), LinkState::Unresponsive);
    net.thaw("node2:1");
    one.wait_until_up(&two).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_host_is_unreachable_is_unresponsive_and_not_crashed() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    let address = two.address.clone();
    net.drop_connects("node2:1");
    let lost = one.host.now();
    two.kill().await;
    let state = one.wait_until(&address, |state| *state != LinkState::Up(test_peer(2))).await;
    assert_eq!(state, LinkState::Unresponsive);
    let took = one.host.now() - lost;
    assert!(took >= ms(95) && took <= ms(110), "{took:?}");
    // Its host refuses connections again.
    net.thaw("node2:1");
    assert_eq!(
        one.wait_until(&address, |state| *state != LinkState::Unresponsive).await,
        LinkState::Crashed
    );
}

#[tokio::test(start_paused = true)]
async fn a_graceful_shutdown_sends_pending_responses_first() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    let pending: Vec<_> =
        (0..50).map(|_| one.call(&two, Topic::Application, vec![1; 30_000])).collect();
    let pending = spawn_calls(pending);
    one.host.sleep(ms(5)).await;
    let began = one.host.now();
    two.transport.shut_down().await;
    assert!(one.host.now() - began < ms(50));
    assert_eq!(one.state(&two.address), LinkState::ShutDown);
    assert!(pending.await.iter().all(Result::is_ok));
    let late = two.call(&one, Topic::Application, "x").await;
    assert_eq!(late, Err(PeerError::NotSent("this node has shut down".to_owned())));
    // The end of its process does not change the state.
    let address = two.address.clone();
    two.kill().await;
    one.host.sleep(SECOND * 2).await;
    assert_eq!(one.state(&address), LinkState::ShutDown);
    let two = Node::start(&net, 2);
    one.wait_until_up(&two).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_never_connected_stays_connecting() {
    let net = TestNetwork::default();
    let one = Node::start(&net, 1);
    net.drop_connects("node3:1");
    one.transport.connect_to(&[address(2), address(3), one.address.clone()]);
    one.host.sleep(SECOND * 10).await;
    assert_eq!(one.state(&address(2)), LinkState::Connecting);
    assert_eq!(one.state(&address(3)), LinkState::Connecting);
    // The own address has no link.
    assert_eq!(one.transport.stats().len(), 2);
    // A node that starts is connected within the longest backoff.
    let two = Node::start(&net, 2);
    let began = one.host.now();
    one.wait_until_up(&two).await;
    assert!(one.host.now() - began <= SECOND);
}

#[tokio::test(start_paused = true)]
async fn an_inbound_connection_ends_the_backoff_of_the_link_to_its_peer() {
    let net = TestNetwork::default();
    let one = Node::start(&net, 1);
    one.transport.connect_to(&[address(2)]);
    one.host.sleep(SECOND * 10).await;
    let two = Node::start(&net, 2);
    two.wait_until_up(&one).await;
    one.host.sleep(ms(2)).await;
    assert_eq!(one.state(&two.address), LinkState::Up(test_peer(2)));
}

#[tokio::test(start_paused = true)]
async fn a_closed_link_can_be_used_again() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    let link = one.transport.link(&two.address);
    let held = one.call(&two, Topic::Application, "hold");
    let held = spawn_calls(vec![held]);
    one.host.sleep(ms(5)).await;
    one.transport.disconnect_from(slice::from_ref(&two.address));
    assert!(matches!(held.await[..], [Err(PeerError::Unknown(_))]));
    one.host.sleep(SECOND).await;
    assert_eq!(*link.borrow(), LinkState::Connecting);
    one.wait_until_up(&two).await;
    assert_eq!(*link.borrow(), LinkState::Up(test_peer(2)));
}

#[tokio::test(start_paused = true)]
async fn dropping_the_transport_ends_all_tasks() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    let host = one.host.clone();
    let address = one.address.clone();
    let call = one.call(&two, Topic::Application, "hold");
    host.sleep(ms(5)).await;
    // Otherwise the listening task would keep a clone.
    host.inner.crash().await;
    drop(one);
    assert!(matches!(call.await, Err(PeerError::Unknown(_))));
    host.sleep(SECOND).await;
    assert!(host.inner.tasks().is_empty(), "{:?}", host.inner.tasks());
    assert_eq!(two.state(&address), LinkState::Crashed);
}

#[tokio::test(start_paused = true)]
async fn pings_measure_the_round_trip_time() {
    let net = TestNetwork::default();
    let (one, _two) = connected_nodes(&net).await;
    one.host.sleep(ms(200)).await;
    let stats = &one.transport.stats()[0];
    assert!(stats.round_trip.is_some_and(|took| took < ms(2)), "{stats:?}");
    // An idle connection carries about one ping and one pong in each direction per keepalive interval.
    assert!(stats.sent_frames < 60, "{stats:?}");
}

#[tokio::test(start_paused = true)]
async fn pings_follow_the_shorter_keepalive_timeout_of_both_ends() {
    for (peer_timeout, frames) in [(SECOND, 15..50), (ms(100), 75..170)] {
        let net = TestNetwork::default();
        let start = |id, keepalive_timeout| {
            Node::with(&net, TransportOptions { keepalive_timeout, ..options(id) })
        };
        let one = start(1, SECOND);
        let two = start(2, peer_timeout);
        two.wait_until_up(&one).await;
        // A node that keeps sending has no reason to ping, so it gets no pongs: only the pings of its peer arrive.
        for _ in 0..200 {
            drop(spawn_calls(vec![two.call(&one, Topic::Application, "hold")]));
            two.host.sleep(ms(10)).await;
        }
        let stats = &two.transport.stats()[0];
        assert!(frames.contains(&stats.received_frames) && stats.reconnects == 0, "{stats:?}");
    }
}

/// A host whose timers fire late, like those of a suspended process.
#[derive(Debug)]
struct LateTimers(Arc<VirtualHost>, Duration);

impl Host for LateTimers {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.0.spawn(name, task)
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.0.spawn_thread(name, task)
    }

    fn now(&self) -> Duration {
        self.0.now()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep(if self.now() < ms(10) { duration + self.1 } else { duration })
    }

    fn random(&self) -> u64 {
        self.0.random()
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        self.0.listen(address)
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Connection>> {
        self.0.connect(address)
    }

    fn files(&self) -> Arc<dyn Files> {
        self.0.files()
    }
}

#[tokio::test(start_paused = true)]
async fn a_suspended_process_reads_its_input_before_it_reports_a_timeout() {
    for has_input in [true, false] {
        let own = VirtualHost::new(1);
        let mut context = context(options(1));
        context.host = Arc::new(LateTimers(own.clone(), SECOND));
        let keepalive =
            Keepalive::new(Arc::new(context), Arc::new(LinkCounters::default()), ms(100));
        keepalive.received(1);
        let watched = keepalive.clone();
        let (sender, mut reason) = tokio::sync::oneshot::channel();
        let began = own.now();
        let watch = async move { _ = sender.send(watched.watch().await) };
        let task = own.spawn("watch", Box::pin(watch));
        // The input that arrived meanwhile is read shortly after the timers fire.
        own.sleep(ms(1030)).await;
        assert!(reason.try_recv().is_err());
        if has_input {
            keepalive.received(1);
            own.sleep(ms(90)).await;
            assert!(reason.try_recv().is_err());
            task.abort();
        } else {
            assert_eq!(reason.await, Ok(DisconnectReason::PeerTimeout));
            let took = own.now() - began;
            assert!(took >= ms(1070) && took < ms(1130), "{took:?}");
        }
    }
}

#[test]
fn a_seed_determines_the_whole_run() {
    let run = || {
        catga_virtual_host::run(7, async |host| {
            let net = TestNetwork::default();
            let (one, two) = connected_nodes(&net).await;
            let calls: Vec<_> = (0..300)
                .map(|n| one.call(&two, Topic::Application, vec![0; n * 997 % 70_000]))
                .collect();
            let calls = spawn_calls(calls);
            host.advance(ms(3)).await;
            let address = two.address.clone();
            let trace = one.host.inner.trace();
            two.kill().await;
            let results = calls.await;
            one.wait_until(&address, |state| *state == LinkState::Crashed).await;
            host.advance(ms(700)).await;
            let two = Node::start(&net, 2);
            one.wait_until_up(&two).await;
            let at = host.now();
            (format!("{results:?}"), at, trace.hash(), one.transport.stats())
        })
    };
    assert_eq!(run(), run());
}
