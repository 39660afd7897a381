//! A stream that gets more commands than it can take still commits as many as it can.

use std::sync::Arc;
use std::time::Duration;

use catga::Limits;
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use futures_util::future::join_all;

/// The time of a handler, so the stream can take 50 commands a second.
const HANDLER: Duration = Duration::from_millis(20);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "tank.inspect")]
struct Inspect {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "tank.inspected", stream = Tank, key = tank)]
struct Inspected {
    tank: u32,
}

#[derive(Clone, Default)]
struct Tank;

#[aggregate(name = "tank")]
impl Tank {
    fn inspected(&mut self, _event: &Inspected) {}
}

struct Depot(Arc<VirtualHost>);

#[service]
impl Depot {
    async fn inspect(&self, _cmd: Inspect, tx: &mut Tx) -> Answer<()> {
        let tank = tx.open::<Tank>(&1_u32).await?;
        self.0.sleep(HANDLER).await;
        tank.emit(Inspected { tank: 1 })?;
        Ok(())
    }
}

#[test]
fn a_stream_keeps_its_rate_under_a_multiple_of_its_capacity() {
    // With 20 times the capacity, the backlog is large enough for early rejections.
    for (times, seconds) in [(4, 8), (20, 5)] {
        run(1, async move |host| {
            let mut limits = Limits::default();
            limits.deadline = Duration::from_secs(2);
            let depot = Depot(host.clone());
            let builder = Catga::builder().host(host.clone()).limits(limits).service(|_| depot);
            let node = builder.start().await.expect("it starts");

            let mut calls = Vec::new();
            for _ in 0..50 * times * seconds {
                let node = node.clone();
                calls.push(tokio::spawn(async move { node.send(Inspect {}).await }));
                host.sleep(HANDLER / times).await;
            }
            let mut committed = 0;
            for answer in join_all(calls).await {
                let answer = answer.expect("no panic");
                committed += u32::from(answer.is_ok());
                let retry_after = answer.err().and_then(|failure| failure.fault()?.retry_after());
                assert!(retry_after <= Some(Duration::from_secs(2)), "{retry_after:?}");
            }
            assert!(committed >= 45 * seconds, "{committed} in {seconds} s at {times} times");
        });
    }
}

#[test]
fn a_burst_that_just_fits_into_the_deadline_commits_whole() {
    run(1, async |host| {
        let depot = Depot(host.clone());
        let node = Catga::builder().host(host).service(|_| depot).start().await.expect("it starts");
        // 9.6 s of work, and the deadline is 10 s.
        let answers = join_all((0..480).map(async |_| node.send(Inspect {}).await)).await;
        assert_eq!(answers.iter().filter(|answer| answer.is_err()).count(), 0);
    });
}
