//! Findings across elections and restarts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use catga::http::Routes;
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::run;
use catga_tests::name;
use serde_json::Value;

use crate::fixture::{Client, Site};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "join")]
struct Join {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "remind")]
struct Remind {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "trial")]
struct Trial {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "user.joined", stream = User, key = name)]
struct Joined {
    name: String,
}

#[derive(Clone, Default)]
struct User;

#[aggregate(name = "user")]
impl User {
    fn joined(&mut self, _event: &Joined) {}
}

#[derive(Clone, Default)]
struct Club {
    is_fixed: Arc<AtomicBool>,
}

#[service]
impl Club {
    async fn join(&self, _cmd: Join, tx: &mut Tx) -> Answer<()> {
        tx.send(Remind {});
        Ok(())
    }

    async fn remind(&self, _cmd: Remind, _tx: &mut Tx) -> Answer<()> {
        Err(Fault::invalid("no address").into())
    }

    async fn trial(&self, _cmd: Trial, saga: &Saga) -> Answer<()> {
        saga.sleep(SECOND).await;
        assert!(self.is_fixed.load(Relaxed), "a bug");
        saga.sleep(SECOND).await;
        panic!("another bug")
    }

    #[subscriber(name = "welcome", each = "cluster", from = "start")]
    async fn welcome(&self, _event: &Joined) -> Result<(), Fault> {
        Err(Fault::invalid("no address"))
    }
}

/// The start of each finding, and that of the group of sagas.
async fn starts(client: &Client) -> BTreeMap<String, Value> {
    let nodes = client.json("/cluster/nodes").await;
    let start =
        |it: &Value| (it["code"].as_str().expect("a code").to_owned(), it["sinceMs"].clone());
    let group = client.json("/cluster/sagas?group=cause").await["groups"][0]["since"].clone();
    let findings = nodes["findings"].as_array().expect("a list").iter();
    let findings = findings.filter(|it| it["code"] != "rehearsal-failed");
    findings.map(start).chain([("group".to_owned(), group)]).collect()
}

#[test]
fn blocked_work_keeps_its_start_and_a_member_that_stays_away_is_a_finding() {
    run(1, async |host| {
        let (club, routes) = (Club::default(), || Routes::new("Club"));
        let builder = |_| {
            let club = club.clone();
            Catga::builder().service(|_| club)
        };
        let mut site = Site::three_quiet(&host, builder, routes).await;
        let node = &site.nodes[0];
        node.send(Join {}).await.expect("recorded");
        node.publish(Joined { name: "ann".into() }).await.expect("recorded");
        node.send(Trial {}).key("ann").deadline(3 * SECOND).await.expect_err("it pauses");
        host.sleep(2 * SECOND).await;
        let first = starts(&site[0]).await;
        assert_eq!(
            Vec::from_iter(first.keys()),
            ["dead-letters", "group", "sagas-paused", "sends-dead"]
        );

        let (gone, other) = (site.leader(), (site.leader() + 1) % 3);
        site.cluster.kill(gone).await;
        host.sleep(12 * SECOND).await;
        assert_eq!(starts(&site[other]).await, first, "after an election");
        host.sleep(60 * SECOND).await;
        let findings = site.nodes[other].health().findings;
        let away = findings.iter().find(|it| it.code == "member-unreachable").expect("a finding");
        assert_eq!(away.parameters["member"], name(gone));

        site.start_again(gone, builder(gone), routes()).await;
        host.sleep(3 * SECOND).await;
        assert_eq!(starts(&site[other]).await, first, "the member is back");
        for is_fixed in [false, true] {
            club.is_fixed.store(is_fixed, Relaxed);
            for number in 0..3 {
                site.cluster.kill(number).await;
                site.start_again(number, builder(number), routes()).await;
            }
            host.sleep(5 * SECOND).await;
            let now = starts(&site[0]).await;
            let renewed = Vec::from_iter(first.keys().filter(|it| now[*it] != first[*it]));
            assert_eq!(renewed, if is_fixed { vec!["group", "sagas-paused"] } else { vec![] });
        }
    });
}
