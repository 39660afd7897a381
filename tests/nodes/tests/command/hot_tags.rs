//! Commands that conflict on a tag take turns.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use catga::Builder;
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::run;
use catga_tests::TestCluster;
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};

const GUESTS: u32 = 40;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "guest.seated", stream = Guest, key = guest, tag = room)]
struct Seated {
    guest: u32,
    room: u32,
}

#[derive(Clone, Default)]
struct Guest;

#[aggregate(name = "guest")]
impl Guest {
    fn seated(&mut self, _event: &Seated) {}
}

#[derive(Default, Serialize, Deserialize)]
struct Taken(u32);

#[projection(name = "taken", version = 1)]
impl Taken {
    fn seated(&mut self, _event: &Seated) {
        self.0 += 1;
    }
}

/// Replies with the number of the seat.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.seat", reply = u32)]
struct Seat(u32);

struct Usher(View<Taken>, Arc<AtomicU32>);

#[service]
impl Usher {
    async fn seat(&self, cmd: Seat, tx: &mut Tx) -> Answer<u32> {
        self.1.fetch_add(1, Ordering::Relaxed);
        tx.require(Tag::new("room", &1_u32));
        let guest = tx.open::<Guest>(&cmd.0).await?;
        let seat = self.0.read(|taken| taken.0)?;
        guest.emit(Seated { guest: cmd.0, room: 1 })?;
        Ok(seat)
    }
}

fn usher(runs: &Arc<AtomicU32>) -> Builder {
    let runs = runs.clone();
    Catga::builder().service(move |n| Usher(n.projection(), runs))
}

#[test]
fn runs_grow_as_the_commands_do() {
    for (streams, is_balanced) in [(GUESTS, false), (1, false), (3, false), (GUESTS, true)] {
        run(1, async move |host| {
            let (cluster, runs) = (TestCluster::on_raft(&host, 1, 3), Arc::default());
            let builder = |_| if is_balanced { usher(&runs).balanced() } else { usher(&runs) };
            let nodes = cluster.start_all(builder).await;
            let sent = (0..GUESTS).map(|it| nodes[it as usize % 3].send(Seat(it % streams)));
            let seats = join_all(sent).await.into_iter().map(|it| it.expect("seated"));
            let mut seats: Vec<_> = seats.collect();
            seats.sort_unstable();
            assert_eq!(seats, Vec::from_iter(0..GUESTS));
            let runs = runs.load(Ordering::Relaxed);
            assert!(runs <= 4 * GUESTS, "{runs} runs on {streams} streams");
            cluster.stop(&nodes).await;
        });
    }
}

#[test]
fn new_commands_do_not_overtake_those_that_wait() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 1);
        let node = cluster.start_alone(0, usher(&Arc::default())).await.expect("it starts");
        let client = async |guest| {
            for round in 0..10 {
                let seat = node.send(Seat(guest)).await.expect("seated");
                assert!(seat < (round + 2) * 5, "seat {seat} in round {round}");
            }
        };
        join_all((0..5).map(client)).await;
        node.shutdown().await;
    });
}

#[test]
fn a_command_that_is_not_polled_holds_up_others_for_a_bounded_time() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 1);
        let node = cluster.start_alone(0, usher(&Arc::default())).await.expect("it starts");
        let mut sent: FuturesUnordered<_> = (0..5).map(|it| node.send(Seat(it))).collect();
        for _ in 0..2 {
            sent.next().await.expect("an answer").expect("seated");
        }
        let began = host.now();
        for guest in 7..10 {
            node.send(Seat(guest)).await.expect("seated");
        }
        assert!(host.now() < began + Duration::from_secs(3));
        drop(sent);
        node.shutdown().await;
    });
}
