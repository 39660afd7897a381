//! Retries and discards of sends and dead letters whose attempt is running, or that have changed.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use catga::http::Routes;
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use catga_tests::name;
use catga_tests::shop::{OrderCreated, order, shop};
use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::fixture::Site;

const LETTERS: &str = "/cluster/letters";
const ATTEMPT: Duration = Duration::from_secs(5);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payout.plan")]
struct Plan;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payout.pay")]
struct Pay;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payout.plan-two")]
struct PlanTwo(Option<Timestamp>);

/// Another system. Its first calls fail, and the later ones are slow.
struct Partner {
    host: Arc<VirtualHost>,
    failures: u32,
    begun: AtomicU32,
    completed: AtomicU32,
}

struct Payouts(Arc<Partner>);

#[service]
impl Payouts {
    async fn plan(&self, _cmd: Plan, tx: &mut Tx) -> Answer<()> {
        tx.send(Pay).named("p");
        Ok(())
    }

    async fn plan_two(&self, PlanTwo(date): PlanTwo, tx: &mut Tx) -> Answer<()> {
        match date {
            Some(date) => tx.send(Pay).at(date).named(&("p", "q")),
            None => tx.send(Pay).after(3 * ATTEMPT).named(&("p", "q")),
        };
        tx.send(Pay).after(100 * ATTEMPT).named("p/q");
        Ok(())
    }

    async fn pay(&self, _cmd: Pay) -> Answer<()> {
        Ok(self.0.call(Fault::internal("the bank is down")).await?)
    }

    #[subscriber(name = "mail", each = "cluster", from = "start")]
    async fn mail(&self, _event: &OrderCreated) -> Result<(), Fault> {
        self.0.call(Fault::invalid("no such mailbox")).await
    }
}

impl Partner {
    fn new(host: &Arc<VirtualHost>, failures: u32) -> Arc<Self> {
        let (begun, completed) = Default::default();
        Arc::new(Self { host: host.clone(), failures, begun, completed })
    }

    async fn call(&self, failure: Fault) -> Result<(), Fault> {
        if self.begun.fetch_add(1, Relaxed) < self.failures {
            return Err(failure);
        }
        self.host.sleep(ATTEMPT).await;
        self.completed.fetch_add(1, Relaxed);
        Ok(())
    }
}

/// Starts three nodes, and returns the number of a follower too.
async fn start(host: &Arc<VirtualHost>, failures: u32) -> (Site, usize, Arc<Partner>) {
    let partner = Partner::new(host, failures);
    let builder = |_| {
        let service = Payouts(partner.clone());
        shop().service(move |_| service)
    };
    let site = Site::three_quiet(host, builder, || Routes::new("Shop")).await;
    let follower = (site.leader() + 1) % 3;
    (site, follower, partner)
}

async fn letters(site: &Site, host: &VirtualHost) -> Vec<Value> {
    host.sleep(Duration::from_secs(1)).await;
    site[0].json(LETTERS).await["items"].as_array().expect("a list").clone()
}

fn path_of(letter: &Value) -> String {
    format!("{LETTERS}/{}", letter["id"].as_str().expect("an id"))
}

#[test]
fn a_running_send_is_not_retried_and_is_discarded_only_by_force() {
    run(1, async |host| {
        let (site, follower, partner) = start(&host, 1).await;
        for (begun, is_forced) in [(2, false), (3, true)] {
            site.nodes[0].send(Plan).await.expect("planned");
            site.cluster.wait_until("it runs", || partner.begun.load(Relaxed) == begun).await;
            host.sleep(Duration::from_secs(1)).await;
            for client in [&site[follower], &site[site.leader()]] {
                assert_eq!(client.json("/cluster/sends").await["items"][0]["running"], true);
                assert_eq!(client.post("/cluster/sends/p/retry").await.status, 409);
                let refused = client.delete("/cluster/sends/p").await;
                assert!(refused.status == 409 && refused.text.contains("--force"), "{refused:?}");
            }
            if is_forced {
                assert_eq!(site[follower].delete("/cluster/sends/p?force=true").await.status, 204);
            }
            host.sleep(3 * ATTEMPT).await;
            assert_eq!(partner.completed.load(Relaxed), begun - 1);
            assert_eq!(site[0].json("/cluster/sends").await["items"], json!([]));
        }
    });
}

#[test]
fn a_follower_whose_clocks_lag_does_not_discard_a_running_send() {
    for has_date in [false, true] {
        run(1, async |host| {
            let (site, follower, partner) = start(&host, 0).await;
            let (leader, network) = (site.leader(), site.cluster.network());
            let date = Timestamp::from_millis(site.cluster.host(leader).wall_ms() + 15_000);
            site.cluster.host(follower).step_wall_back(ATTEMPT);
            network.isolate(&name(follower));
            site.nodes[leader].send(PlanTwo(has_date.then_some(date))).await.expect("planned");
            host.sleep(ATTEMPT).await;
            network.heal_all();
            host.sleep(ATTEMPT).await;
            site.cluster.wait_until("it runs", || partner.begun.load(Relaxed) == 1).await;
            let version = &site[follower].json("/cluster/sends/-?name=p/q").await["version"];
            let path = format!("/cluster/sends/-?name=p/q&version={version}");
            let refused = site[follower].delete(&path).await;
            assert!(refused.status == 409 && refused.text.contains("--force"), "{refused:?}");
        });
    }
}

#[test]
fn a_discard_that_is_committed_too_late_says_so() {
    run(1, async |host| {
        let partner = Partner::new(&host, 0);
        let service = Payouts(partner.clone());
        let site = Site::one(&host, shop().service(|_| service), Routes::new("Shop")).await;
        site.nodes[0].send(PlanTwo(None)).await.expect("planned");
        host.sleep(3 * ATTEMPT - Duration::from_secs(2)).await;
        let sync = Duration::from_secs(3);
        site.cluster.host(0).disk().set_sync_time(sync..=sync);
        let fault = site.nodes[0].sends().discard_idle("p/q", None).await.expect_err("it was due");
        assert!(fault.to_string().contains("may have run"), "{fault}");
        assert_eq!(partner.begun.load(Relaxed), 1);
    });
}

#[test]
fn a_repeated_discard_does_not_hit_the_send_with_a_similar_name() {
    run(1, async |host| {
        let service = Payouts(Partner::new(&host, 0));
        let site = Site::one(&host, shop().service(|_| service), Routes::new("Shop")).await;
        site.nodes[0].send(PlanTwo(None)).await.expect("planned");
        let (client, path) = (&site[0], "/cluster/sends/-?name=p/q");
        assert_eq!(client.delete(path).await.status, 409);
        let path = format!("{path}&version={}", client.json(path).await["version"]);
        assert_eq!(client.delete(&path).await.status, 204);
        assert_eq!(client.delete(&path).await.status, 404);
        assert_eq!(client.json("/cluster/sends").await["items"][0]["name"], "p%2Fq");
    });
}

#[test]
fn a_retry_that_is_committed_as_an_attempt_begins_does_not_repeat_its_success() {
    run(1, async |host| {
        let partner = Partner::new(&host, 1);
        let service = Payouts(partner.clone());
        let site = Site::one(&host, shop().service(|_| service), Routes::new("Shop")).await;
        let (sends, clock) = (site.nodes[0].sends(), site.cluster.host(0));
        site.nodes[0].send(Plan).await.expect("planned");
        let due = loop {
            let send = sends.get("p").await.expect("it has not run");
            if send.attempts == 1 {
                break send.due.expect("it is retried").as_millis();
            }
            host.sleep(Duration::from_millis(1)).await;
        };
        host.sleep(Duration::from_millis(due - clock.wall_ms() - 1)).await;
        sends.retry("p").await.expect("it is not due yet");
        assert!(clock.wall_ms() >= due, "the commit must outlast the wait");
        host.sleep(3 * ATTEMPT).await;
        assert_eq!(partner.completed.load(Relaxed), 1);
    });
}

#[test]
fn a_dead_letter_that_is_being_retried_is_discarded_only_by_force() {
    run(1, async |host| {
        let (site, follower, partner) = start(&host, 1).await;
        order(&site.nodes[0], "ann").await;
        let (path, client) = (path_of(&letters(&site, &host).await[0]), &site[follower]);
        let retry = format!("{path}/retry?version=1");
        let twice = join_all([0, 1].map(|node| site[node].post(&retry))).await;
        assert_eq!(twice[0].status + twice[1].status, 202 + 409, "{twice:?}");
        for _ in 0..2 {
            let refused = client.delete(&path).await;
            assert!(refused.status == 409 && refused.text.contains("--force"), "{refused:?}");
            let letter = &letters(&site, &host).await[0];
            assert_eq!([&letter["running"], &letter["retrying"]], [true, true]);
        }
        assert_eq!(client.delete(&format!("{path}?force=true&version=1")).await.status, 400);
        assert_eq!(client.delete(&format!("{path}?force=true")).await.status, 202);
        host.sleep(2 * ATTEMPT).await;
        assert_eq!(partner.begun.load(Relaxed), 2);
        assert_eq!(client.json(LETTERS).await["items"], json!([]));
        assert_eq!(client.get(&path).await.status, 410);
    });
}

#[test]
fn a_delivered_dead_letter_is_not_shown_as_discarded() {
    run(1, async |host| {
        let (site, follower, _) = start(&host, 1).await;
        order(&site.nodes[0], "ann").await;
        let path = path_of(&letters(&site, &host).await[0]);
        assert_eq!(site[follower].post(&format!("{path}/retry")).await.status, 202);
        host.sleep(2 * ATTEMPT).await;
        assert_eq!(site[follower].get(&path).await.status, 404);
    });
}

#[test]
fn a_repair_of_a_dead_letter_holds_only_for_the_attempts_that_it_names() {
    run(1, async |host| {
        let (site, follower, _) = start(&host, u32::MAX).await;
        for number in 0..8 {
            order(&site.nodes[0], &format!("customer {number}")).await;
        }
        let paths: Vec<_> = letters(&site, &host).await.iter().map(path_of).collect();
        let (retries, client) =
            (paths.iter().map(|it| format!("{it}/retry?version=1")), &site[follower]);
        let replies = join_all(retries.map(async |path| client.post(&path).await.status)).await;
        assert_eq!(replies, [202; 8]);
        assert!(letters(&site, &host).await.iter().all(|it| it["attempts"] == 2));
        let path = &paths[0];
        assert_eq!(client.post(&format!("{path}/retry?version=1")).await.status, 409);
        for (attempts, status) in [("1", 409), ("x", 400), ("2", 202), ("2", 404)] {
            assert_eq!(client.delete(&format!("{path}?version={attempts}")).await.status, status);
        }
        assert_eq!(letters(&site, &host).await.len(), 7);
    });
}

/// Its calls hang, and fail after longer and longer times. It notes the customer of its latest call.
struct Hanging(Arc<Partner>, Arc<parking_lot::Mutex<String>>);

#[service]
impl Hanging {
    #[subscriber(name = "mail", each = "cluster", from = "start")]
    async fn mail(&self, event: &OrderCreated) -> Result<(), Fault> {
        self.1.lock().clone_from(&event.customer);
        let is_probe = self.0.begun.fetch_add(1, Relaxed) >= self.0.failures;
        self.0.host.sleep(if is_probe { 5 * ATTEMPT } else { ATTEMPT }).await;
        Err(Fault::internal("the mail server hangs"))
    }
}

#[test]
fn an_attempt_that_outlasts_its_outage_still_guards_its_dead_letter() {
    run(1, async |host| {
        let (partner, mut limits) = (Partner::new(&host, 3), catga::Limits::default());
        limits.delivery_attempts = 1;
        let latest = Arc::<parking_lot::Mutex<String>>::default();
        let service = Hanging(partner.clone(), latest.clone());
        let builder = shop().limits(limits).service(|_| service);
        let site = Site::one(&host, builder, Routes::new("Shop")).await;
        for number in 0..3 {
            order(&site.nodes[0], &format!("customer {number}")).await;
        }
        while partner.begun.load(Relaxed) < 4 {
            host.sleep(Duration::from_millis(100)).await;
        }
        let before = letters(&site, &host).await;
        // Which of the three is attempted first is a matter of chance.
        let other = if *latest.lock() == "customer 2" { &before[1] } else { &before[2] };
        let forced = site[0].delete(&format!("{}?force=true", path_of(other))).await;
        assert_eq!(forced.status, 202);
        host.sleep(2 * ATTEMPT).await;
        let left = letters(&site, &host).await;
        assert!(left.len() == 2 && left.iter().any(|it| it["running"] == true), "{left:?}");
    });
}

/// Each release changes the input of another step.
struct Release(u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payout.book")]
struct Book(u32);

#[service]
impl Release {
    async fn plan(&self, _cmd: Plan, saga: &Saga) -> Answer<()> {
        saga.send(Book(10 + self.0 / 2)).await?;
        saga.send(Book(20 + self.0 % 2)).await?;
        saga.sleep(20 * ATTEMPT).await;
        Ok(())
    }

    async fn book(&self, _cmd: Book) -> Answer<()> {
        Ok(())
    }
}

#[test]
fn a_repair_of_a_saga_holds_only_for_the_step_that_has_blocked_it() {
    run(1, async |host| {
        let builder = |release| Catga::builder().service(move |_| Release(release));
        let mut site = Site::one(&host, builder(0), Routes::new("Shop")).await;
        let begun = site.nodes[0].send(Plan).key("k").deadline(Duration::from_secs(1));
        begun.await.expect_err("it sleeps");
        let mut versions = Vec::new();
        for release in [1, 1, 2] {
            site.nodes[0].shutdown().await;
            site.cluster.power_cycle(0).await;
            site.cluster.host(0).set_build_id(release.into());
            site.start_again(0, builder(release), Routes::new("Shop")).await;
            host.sleep(25 * ATTEMPT).await;
            let saga = site[0].json("/cluster/sagas/payout.plan/k").await;
            assert_eq!(saga["state"], "paused");
            versions.push(saga["version"].clone());
        }
        assert_eq!(versions[0], versions[1]);
        for (version, status) in [(&versions[1], 409), (&versions[2], 204)] {
            let skip = format!("/cluster/sagas/payout.plan/k/skip?version={version}");
            assert_eq!(site[0].post(&skip).await.status, status);
        }
    });
}
