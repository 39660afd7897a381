//! Requests between nodes, and the list of members.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::{Log, MemberState, MembershipError, PeerError};
use catga_tape::RequestHandler;
use catga_tape::simulated::Faults;
use catga_virtual_host::run;
use catga_vocabulary::NodeName;

use crate::cluster::{Cluster, ms, name};

/// Answers with the name of the sender and the request, and counts the requests.
#[derive(Default)]
struct Echo(AtomicUsize);

impl RequestHandler for Echo {
    fn handle(&self, from: &NodeName, request: Bytes) -> BoxFuture<'static, Bytes> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(std::future::ready([from.as_str().as_bytes(), &request].concat().into()))
    }
}

async fn with_echo() -> (Cluster, Arc<Echo>) {
    let cluster = Cluster::new(2, 1);
    cluster.server.set_message_bytes_max(1024);
    let (cluster, echo) = (cluster.started().await, Arc::new(Echo::default()));
    let early = cluster.log(1).peers().call(&name(0), Bytes::new(), ms(1000)).await;
    assert!(matches!(early, Err(PeerError::NotSent(_))), "{early:?}");
    cluster.log(0).peers().serve(echo.clone());
    (cluster, echo)
}

#[test]
fn requests_and_responses_of_any_size_arrive_whole() {
    run(1, async |_| {
        let (cluster, _) = with_echo().await;
        let peers = cluster.log(1).peers();
        for size in (910..930).chain([0, 1, 1846, 100_000]) {
            let request = Bytes::from_iter((0..size).map(|n: u32| (n % 251) as u8));
            let response = peers.call(&name(0), request.clone(), ms(5000)).await;
            assert!(response.unwrap() == [b"node2", &request[..]].concat(), "{size} bytes");
        }
        assert!(peers.call(&name(0), Bytes::new(), Duration::MAX).await.is_ok());
        let too_large = peers.call(&name(0), vec![0; 18 << 20].into(), ms(5000)).await;
        assert!(matches!(too_large, Err(PeerError::NotSent(_))));
        let unknown = peers.call(&name(5), Bytes::new(), ms(5000)).await;
        assert_eq!(unknown, Err(PeerError::NotSent("no process of node6 is running".into())));
    });
}

#[test]
fn split_request_that_is_not_sent_never_reaches_the_handler() {
    run(1, async |host| {
        let (cluster, echo) = with_echo().await;
        cluster.server.set_faults(Faults { lost: 0.08, answer_lost: 0.08, ..Faults::default() });
        let mut outcomes = [0; 3];
        for _ in 0..60 {
            let before = echo.0.load(Ordering::Relaxed);
            let response =
                cluster.log(1).peers().call(&name(0), vec![1; 3000].into(), ms(100)).await;
            let handled = echo.0.load(Ordering::Relaxed) - before;
            match response {
                Ok(_) if handled == 1 => outcomes[0] += 1,
                Err(PeerError::NotSent(_)) if handled == 0 => outcomes[1] += 1,
                Err(PeerError::Unknown(_)) if handled <= 1 => outcomes[2] += 1,
                other => panic!("{other:?} after {handled} requests"),
            }
        }
        assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
        host.advance(ms(15_000)).await;
        let held = cluster.log(0).peers().held();
        assert_eq!(held.iter().find(|held| held.what == "split messages").unwrap().count, 0);
    });
}

#[test]
fn members_show_state_leader_and_announcement() {
    run(1, async |host| {
        let mut cluster = Cluster::new(4, 1);
        cluster.configure = |options| options.announcement = "first".into();
        let mut cluster = cluster.started().await;
        let peers = cluster.log(1).peers();
        let list = || -> Vec<_> {
            let members = peers.members().into_iter();
            members.map(|it| (it.status.state, it.status.is_leader, it.announcement)).collect()
        };
        let available = |leads, text| (MemberState::Available, leads, Bytes::from(text));
        let follower = available(false, "first");
        assert_eq!(
            list(),
            [available(true, "first"), follower.clone(), follower.clone(), follower]
        );

        cluster.log(2).peers().announce("second".into());
        host.advance(ms(10)).await;
        assert_eq!(list()[2], available(false, "second"));

        cluster.log(3).shutdown().await;
        cluster.crash(2).await;
        host.advance(ms(60_000)).await;
        assert_eq!(list()[2..], [(MemberState::Unreachable, false, Bytes::from("second"))]);

        cluster.start(2).await;
        assert_eq!(list()[2..], [available(false, "first")]);
        let running = cluster.log(0).peers().forget(&name(2)).await;
        assert!(matches!(running, Err(MembershipError::Refused(_))), "{running:?}");

        cluster.crash(2).await;
        host.advance(ms(1000)).await;
        cluster.log(0).peers().forget(&name(2)).await.expect("it is unreachable");
        host.advance(ms(5000)).await;
        assert_eq!(list().len(), 2);
    });
}
