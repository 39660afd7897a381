use std::collections::BTreeSet;

use bytes::Bytes;
use catga_host::Host;
use catga_journal::PeerError;
use futures_util::FutureExt;
use futures_util::future::join_all;

use super::network::TestNetwork;
use super::node::{Node, SECOND, address, connected_nodes, ms, options, spawn_calls, test_peer};
use crate::{LinkState, Peers, Recipient, Topic, TransportOptions};

#[tokio::test(start_paused = true)]
async fn concurrent_calls_in_both_directions_get_their_own_responses() {
    let (one, two) = connected_nodes(&TestNetwork::default()).await;
    let forth = (0..200).map(|n| one.call(&two, Topic::Application, format!("to {n}")));
    let back = (0..200).map(|n| two.call(&one, Topic::Append, format!("back {n}")));
    let (forth, back) = tokio::join!(join_all(forth), join_all(back));
    for n in 0..200 {
        assert_eq!(forth[n], Ok(format!("to {n}").into()));
        assert_eq!(back[n], Ok(format!("back {n}").into()));
    }
    assert_eq!(one.call(&two, Topic::Log, "who").await, Ok("n1".into()));
    assert_eq!(two.call(&one, Topic::Log, "who").await, Ok("n2".into()));
    let stats = &one.transport.stats()[0];
    assert_eq!((stats.waiting, stats.unanswered, stats.reconnects), (0, 0, 0));
    assert!(stats.sent_frames >= 400 && stats.received_frames >= 400, "{stats:?}");
}

#[tokio::test(start_paused = true)]
async fn requests_of_a_lane_are_handled_in_the_order_of_the_calls() {
    let net = TestNetwork::default();
    // A small budget, so that most requests wait. Some are long.
    let options = TransportOptions { in_flight_bytes: 256 << 10, ..options(1) };
    let one = Node::with(&net, options);
    let two = Node::start(&net, 2);
    let calls = (0..1000_usize).map(|n| {
        let topic = [Topic::Append, Topic::Log, Topic::Raft, Topic::Application][n % 4];
        let mut request = format!("{n:04}").into_bytes();
        request.resize(4 + n * n % 90_000, b'.');
        one.call_within(&two.address, topic, request, SECOND * 60)
    });
    // The order of the first polls must not matter.
    let mut calls: Vec<_> = calls.collect();
    calls.reverse();
    for response in join_all(calls).await {
        response.expect("a response");
    }
    let number = |request: &Bytes| String::from_utf8_lossy(&request[..4]).into_owned();
    let requests = two.handler.requests();
    assert_eq!(requests.len(), 1000);
    for urgent in [true, false] {
        let lane = requests.iter().filter(|(topic, _)| (*topic == Topic::Raft) == urgent);
        assert!(lane.map(|(_, request)| number(request)).is_sorted());
    }
}

#[tokio::test(start_paused = true)]
async fn an_urgent_request_does_not_wait_behind_a_long_one() {
    let net = TestNetwork::default();
    // 1 MiB per second.
    net.limit_rate("node2:1", 1 << 10);
    let (one, two) = connected_nodes(&net).await;
    let mut part = one.call_within(&two.address, Topic::Snapshot, vec![1; 4 << 20], SECOND * 60);
    assert!((&mut part).now_or_never().is_none());
    one.host.sleep(ms(500)).await;
    let began = one.host.now();
    let vote = one.call(&two, Topic::Raft, "vote");
    let entries = one.call(&two, Topic::Append, vec![2; 100]);
    let (vote, entries) = tokio::join!(vote, entries);
    assert!(vote.is_ok() && entries.is_ok());
    // For one fragment of the long request and the buffers of the stream.
    let waited = one.host.now() - began;
    assert!(waited < ms(200), "{waited:?}");
    assert_eq!(part.await.map(|response| response.len()), Ok(4 << 20));
    assert!(one.host.now() - began > ms(3000));
}

#[tokio::test(start_paused = true)]
async fn messages_of_any_length_arrive_unchanged() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    for length in [0, 1, (64 << 10) - 1, 64 << 10, (64 << 10) + 1, (3 << 20) + 7] {
        let request: Bytes = (0..length).map(|n| (n * 7 + n / 251) as u8).collect();
        let mut chunks = vec![Bytes::new()];
        let mut left = request.clone();
        while !left.is_empty() {
            chunks.push(left.split_to(left.len().min(50_001)));
        }
        let to = Recipient { address: two.address.clone(), id: Some(2) };
        let response = one.transport.call(&to, Topic::Snapshot, chunks, SECOND).await;
        assert!(response == Ok(request), "{length} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn errors_tell_whether_the_request_may_have_been_executed() {
    let net = TestNetwork::default();
    let strict = TransportOptions { max_request: 1 << 20, ..options(2) };
    let one = Node::start(&net, 1);
    let two = Node::with(&net, strict);
    let ask = |request: &'static str| one.call(&two, Topic::Application, request);
    assert_eq!(ask("fail").await, Err(PeerError::NotSent("requested by the test".to_owned())));
    assert!(matches!(ask("panic").await, Err(PeerError::Unknown(_))));
    assert!(matches!(ask("panic now").await, Err(PeerError::Unknown(_))));
    let Err(PeerError::Unknown(why)) = ask("much").await else {
        panic!("the response is too long")
    };
    assert!(why.contains("3145728 bytes"), "{why}");
    assert_eq!(ask("hello").await, Ok("hello".into()));
    assert!(matches!(ask("hold").await, Err(PeerError::TimedOut)));

    let handled = two.handler.requests().len();
    let long = two.call(&one, Topic::Application, vec![0; (1 << 20) + 1]).await;
    assert!(matches!(long, Err(PeerError::NotSent(_))));
    let other = Recipient { address: two.address.clone(), id: Some(7) };
    let other = one.transport.call(&other, Topic::Raft, vec!["x".into()], SECOND).await;
    let Err(PeerError::NotSent(why)) = other else { panic!("the recipient is another node") };
    assert!(why.contains("node n2 (2) is at node2:1, not node 7"), "{why}");
    let own = one.call_within(&one.address, Topic::Raft, "x", SECOND).await;
    assert!(matches!(own, Err(PeerError::NotSent(_))));
    let unreachable = one.call_within(&address(9), Topic::Raft, "x", SECOND).await;
    assert!(matches!(unreachable, Err(PeerError::NotSent(_))));
    assert_eq!((two.handler.requests().len(), one.handler.requests().len()), (handled, 0));
}

#[tokio::test(start_paused = true)]
async fn messages_about_votes_and_members_have_a_lower_limit() {
    const MAX: usize = 1 << 20;
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    for topic in [Topic::Raft, Topic::EarlyElection, Topic::Membership] {
        assert!(one.call(&two, topic, vec![0; MAX]).await.is_ok(), "{topic:?}");
        let long = one.call(&two, topic, vec![0; MAX + 1]).await;
        let Err(PeerError::NotSent(why)) = long else { panic!("{topic:?} is too long") };
        assert_eq!(why, "the request has 1048577 bytes, the limit is 1048576");
        let Err(PeerError::Unknown(why)) = one.call(&two, topic, "much").await else {
            panic!("the response about {topic:?} is too long")
        };
        assert_eq!(why, "the response has 3145728 bytes, the limit is 1048576");
    }
    assert!(two.handler.requests().iter().all(|(_, request)| request.len() <= MAX));
    assert!(one.call(&two, Topic::Log, vec![0; MAX + 1]).await.is_ok());
    assert!(one.call(&two, Topic::Log, "much").await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn requests_fail_until_a_handler_is_set() {
    let net = TestNetwork::default();
    let one = Node::start(&net, 1);
    let transport = crate::PeerTransport::new(one.host.clone(), options(2));
    let listener = net.listen("node2:1");
    let listening = transport.clone();
    drop(one.host.spawn("listen", Box::pin(async move { listening.listen(listener).await })));
    let early = one.call_within(&address(2), Topic::Membership, "x", SECOND).await;
    assert_eq!(early, Err(PeerError::NotSent("this node is starting".to_owned())));
    transport.serve(one.handler.clone());
    assert!(one.call_within(&address(2), Topic::Membership, "x", SECOND).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn requests_cancelled_in_the_queue_are_never_sent() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    net.freeze("node2:1");
    // Longer than the buffer of the stream, so that the next requests stay in the queue.
    let long = one.call_within(&two.address, Topic::Append, vec![0; 1 << 20], ms(60));
    let queued = one.call_within(&two.address, Topic::Append, "queued", ms(40));
    let dropped = one.call_within(&two.address, Topic::Append, "dropped", SECOND);
    let kept = one.call_within(&two.address, Topic::Append, "kept", SECOND);
    one.host.sleep(ms(10)).await;
    drop(dropped);
    let (long, queued) = tokio::join!(long, queued);
    assert_eq!(long, Err(PeerError::TimedOut));
    assert!(matches!(queued, Err(PeerError::NotSent(_))));
    net.thaw("node2:1");
    assert_eq!(kept.await, Ok("kept".into()));
    let handled: BTreeSet<_> =
        two.handler.requests().into_iter().map(|(_, request)| request).collect();
    assert!(!handled.contains("queued".as_bytes()) && !handled.contains("dropped".as_bytes()));
}

#[tokio::test(start_paused = true)]
async fn urgent_requests_overtake_those_that_wait_for_a_handler() {
    let net = TestNetwork::default();
    let (one, two) = connected_nodes(&net).await;
    let held: Vec<_> = (0..1500)
        .map(|_| one.call_within(&two.address, Topic::Application, "hold", SECOND * 60))
        .collect();
    let held = spawn_calls(held);
    one.host.sleep(ms(500)).await;
    assert_eq!(two.handler.requests().len(), 1024);
    for _ in 0..10 {
        assert_eq!(one.call(&two, Topic::Raft, "vote").await, Ok("vote".into()));
    }
    // The keepalive has not closed the connection.
    assert_eq!(one.transport.stats()[0].reconnects, 0);
    two.handler.gate.add_permits(1);
    assert_eq!(held.await.into_iter().filter(Result::is_ok).count(), 1500);
}

#[tokio::test(start_paused = true)]
async fn unanswered_requests_are_limited_in_bytes() {
    let net = TestNetwork::default();
    let small = TransportOptions { in_flight_bytes: 1 << 20, ..options(1) };
    let one = Node::with(&net, small);
    let two = Node::start(&net, 2);
    one.wait_until_up(&two).await;
    let long = [&b"hold"[..], &[0; 16 << 10]].concat();
    let requests = (0..400).map(|n| if n < 200 { b"hold".to_vec() } else { long.clone() });
    let call = |request| one.call_within(&two.address, Topic::Application, request, SECOND);
    let calls = spawn_calls(requests.map(call).collect());
    one.host.sleep(ms(10)).await;
    let stats = one.transport.stats();
    let open = stats[0].waiting + stats[0].unanswered;
    // The main lane has five eighths of the budget: for 200 short requests and some long ones.
    assert!(open > 200 && open < 240, "{stats:?}");
    assert!(net.written("node2:1") < 640 << 10, "{}", net.written("node2:1"));
    // The urgent lane has its own budget.
    assert!(one.call(&two, Topic::EarlyElection, "lost?").await.is_ok());
    let results = calls.await;
    assert!(results.iter().any(|result| matches!(result, Err(PeerError::NotSent(_)))));
    assert!(results.iter().any(|result| matches!(result, Err(PeerError::TimedOut))));
    assert_eq!(one.call(&two, Topic::Application, "after").await, Ok("after".into()));
}

#[tokio::test(start_paused = true)]
async fn reading_pauses_while_too_many_requests_wait_for_a_handler() {
    let net = TestNetwork::default();
    let small = TransportOptions { in_flight_bytes: 64 << 10, ..options(2) };
    let one = Node::start(&net, 1);
    let two = Node::with(&net, small);
    one.wait_until_up(&two).await;
    let hold = (0..1024).map(|_| one.call_within(&two.address, Topic::Log, "hold", SECOND * 9));
    let more =
        (0..400).map(|_| one.call_within(&two.address, Topic::Log, vec![0; 16 << 10], SECOND * 9));
    let calls: Vec<_> = hold.chain(more).collect();
    one.host.sleep(SECOND).await;
    // The limit of the peer, one read and the buffer of the stream.
    let written = net.written("node2:1");
    assert!(written < 512 << 10, "{written}");
    // Both nodes still consider the other one alive.
    assert_eq!(one.transport.stats()[0].reconnects, 0);
    two.handler.gate.add_permits(1);
    assert!(join_all(calls).await.iter().all(Result::is_ok));
    assert_eq!(one.state(&two.address), LinkState::Up(test_peer(2)));
}
