//! The schedules that a handler creates, changes and ends.

use std::path::Path;
use std::sync::Arc;

use catga::admin::Pausable;
use catga::applications::{CallFaults, Export, Import, MemoryCalls};
use catga::resilience::Retry;
use catga::{Builder, Context, DataDir, Limits, Missed};
use catga_host::Host;
use catga_testkit::{VirtualHost, given};
use catga_tests::office::*;
use catga_tests::{load_disk, save_disk};

const NO_SAGA: Function = function!(|_, _, _| REFUSED);
const BERLIN: &str = "Europe/Berlin";
const NAME: &str = "renew";

/// Notes its plan and its occurrence. The plan `no` is rejected, `last` ends the schedule, and `trial` changes it.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "renew", error = Refused)]
struct Renew(String);

/// Notes that an occurrence has failed.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "suspend")]
struct Suspend;

/// A saga that notes its occurrence, and takes 150 s.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "collect", error = Refused)]
struct Collect;

contract! { RenewalsApi: Renew, Collect }

struct Renewals;

#[service]
impl Renewals {
    async fn renew(&self, Renew(plan): Renew, tx: &mut Tx) -> Answer<(), Refused> {
        let occurrence = tx.context().occurrence().expect("a schedule has sent it");
        tx.append(noted("notes", &format!("{plan} {}", short(occurrence))));
        match plan.as_str() {
            "no" => return Err(Refused::Always.into()),
            "last" => tx.unsend(NAME),
            "trial" => _ = tx.schedule(NAME, Calendar::daily(occurrence, "UTC"), renew("paid")),
            _ => {}
        }
        Ok(())
    }

    async fn suspend(&self, _: Suspend, tx: &mut Tx) -> Answer<()> {
        let occurrence = tx.context().occurrence().expect("it follows an occurrence");
        tx.append(noted("notes", &format!("suspend {}", short(occurrence))));
        Ok(())
    }

    async fn collect(&self, _: Collect, saga: &Saga) -> Answer<(), Refused> {
        let occurrence = Context::current().occurrence().expect("a schedule has sent it");
        saga.send(note(&format!("begin {}", short(occurrence)))).await?;
        saga.sleep(150 * SECOND).await;
        saga.send(note("end")).await.map(drop)
    }
}

fn renew(plan: &str) -> Renew {
    Renew(plan.into())
}

fn at(time: &str) -> Timestamp {
    time.parse().expect("a time")
}

fn short(time: Timestamp) -> String {
    time.to_string()[5..16].to_owned()
}

fn hourly() -> Calendar {
    Calendar::cron("0 * * * *", "UTC")
}

/// Starts a node at 00:30 on January 1, 2026.
async fn start(host: &Arc<VirtualHost>) -> TestApp {
    start_with(host, |builder| builder.service(|_| Renewals)).await
}

async fn start_with(host: &Arc<VirtualHost>, configure: fn(Builder) -> Builder) -> TestApp {
    host.set_wall(at("2026-01-01T00:30Z"));
    TestApp::start_with(host, NO_SAGA, configure).await
}

async fn commit(app: &TestApp, stage: impl Fn(&mut Tx) + Send + 'static) {
    app.transact(stage).await.expect("recorded");
}

async fn refusal(app: &TestApp, stage: impl Fn(&mut Tx) + Send + 'static) -> String {
    let answer = app.transact(stage).await;
    assert_eq!(code(&answer), Some(FaultCode::InvalidMessage), "{answer:?}");
    answer.expect_err("it is refused").to_string()
}

/// Sets the wall clock, and waits until the node has noticed.
async fn reach(app: &TestApp, time: &str) {
    app.host.set_wall(at(time));
    app.pass(2 * MINUTE).await;
}

async fn outage_until(app: &mut TestApp, time: &str) {
    app.power_cut().await;
    app.host.set_wall(at(time));
    app.restart().await;
    app.pass(10 * SECOND).await;
}

async fn names(node: &Node) -> Vec<String> {
    let sends = node.sends().list("", 100).await.expect("listed").items;
    sends.into_iter().map(|send| send.name).collect()
}

async fn pause(app: &TestApp) {
    app.node().pauses().pause(Pausable::Sends, "renew", "ann", "a test").await.expect("paused");
}

async fn resume(app: &TestApp) {
    app.node().pauses().resume(Pausable::Sends, "renew").await.expect("resumed");
    app.pass(10 * SECOND).await;
}

#[test]
fn a_renewal_from_january_31_keeps_its_day_and_its_hour_through_an_outage() {
    run(1, async |host| {
        let mut app = start(&host).await;
        let monthly = || Calendar::monthly(at("2026-01-31T09:00+01:00"), BERLIN);
        commit(&app, move |tx| _ = tx.schedule(NAME, monthly(), renew("a"))).await;
        reach(&app, "2026-01-31T07:50Z").await;
        assert_eq!(app.notes().await, [""; 0]);
        reach(&app, "2026-01-31T07:59Z").await;
        reach(&app, "2026-02-28T07:59Z").await;
        reach(&app, "2026-03-30T12:00Z").await;
        outage_until(&mut app, "2026-03-31T12:00Z").await;
        assert_eq!(app.notes().await, ["a 01-31T08:00", "a 02-28T08:00", "a 03-31T07:00"]);

        let status = app.node().sends().get(NAME).await.expect("it waits");
        let shown = serde_json::json!({
            "rule": "monthly from 2026-01-31T09:00:00 Europe/Berlin",
            "occurrence": "2026-04-30T07:00:00.000Z",
            "missed": "all",
        });
        assert_eq!(serde_json::to_value(&status).expect("JSON")["schedule"], shown);
        assert_eq!(status.due, Some(at("2026-04-30T07:00Z")));
    });
}

#[test]
fn cron_has_the_last_day_of_a_month_and_each_weekday() {
    let cases = [
        ("0 18 L * *", "2026-03-31T17:00Z", ["a 01-31T17:00", "a 02-28T17:00", "a 03-31T16:00"]),
        (
            "0 9 * * MON-FRI",
            "2026-01-05T09:00Z",
            ["a 01-01T08:00", "a 01-02T08:00", "a 01-05T08:00"],
        ),
    ];
    for (cron, until, expected) in cases {
        run(1, async move |host| {
            let app = start(&host).await;
            commit(&app, move |tx| _ = tx.schedule(NAME, Calendar::cron(cron, BERLIN), renew("a")))
                .await;
            reach(&app, until).await;
            assert_eq!(app.notes().await, expected);
        });
    }
}

#[test]
fn missed_occurrences_run_as_the_schedule_says() {
    let cases: [(Missed, &[&str]); 3] = [
        (Missed::All, &["a 01-01T01:00", "a 01-01T02:00", "a 01-01T03:00", "a 01-01T04:00"]),
        (Missed::One, &["a 01-01T03:00", "a 01-01T04:00"]),
        (Missed::None, &["a 01-01T04:00"]),
    ];
    for (missed, expected) in cases {
        run(1, async move |host| {
            let mut app = start(&host).await;
            commit(&app, move |tx| _ = tx.schedule(NAME, hourly(), renew("a")).missed(missed))
                .await;
            outage_until(&mut app, "2026-01-01T03:50Z").await;
            app.pass(15 * MINUTE).await;
            assert_eq!(app.notes().await, expected);
        });
    }
}

#[test]
fn a_first_occurrence_that_has_passed_needs_a_word() {
    run(1, async |host| {
        let app = start(&host).await;
        let old = || Calendar::daily(at("2025-12-30T00:10Z"), "UTC");
        let why = refusal(&app, move |tx| _ = tx.schedule("old", old(), renew("old"))).await;
        assert!(why.contains("`.since(tx.now())`"), "{why}");
        commit(&app, move |tx| {
            let now = tx.now();
            tx.schedule("new", Calendar::weekly(now, "UTC"), renew("new"));
            tx.schedule("resumed", old().since(now), renew("resumed"));
            tx.schedule("late", old().since(at("2025-12-31T00:10Z")), renew("late"));
        })
        .await;
        app.pass(10 * SECOND).await;
        let mut notes = app.notes().await;
        notes.sort();
        assert_eq!(notes, ["late 01-01T00:10", "late 12-31T00:10", "new 01-01T00:30"]);
    });
}

#[test]
fn an_ended_schedule_that_is_set_again_does_not_repeat_its_first_occurrence() {
    run(1, async |host| {
        let app = start(&host).await;
        let monthly = || Calendar::monthly(at("2026-01-31T09:00Z"), "UTC");
        commit(&app, move |tx| _ = tx.schedule(NAME, monthly(), renew("a"))).await;
        reach(&app, "2026-02-03T12:00Z").await;
        commit(&app, |tx| tx.unsend(NAME)).await;
        let why = refusal(&app, move |tx| _ = tx.schedule(NAME, monthly(), renew("b"))).await;
        assert!(why.contains("`.since(tx.now())`"), "{why}");
        commit(&app, move |tx| _ = tx.schedule(NAME, monthly().since(tx.now()), renew("b"))).await;
        reach(&app, "2026-03-01T12:00Z").await;
        assert_eq!(app.notes().await, ["a 01-31T09:00", "b 02-28T09:00"]);
    });
}

#[test]
fn a_change_repeats_no_occurrence() {
    run(1, async |host| {
        let app = start(&host).await;
        let first = at("2026-01-01T00:00Z");
        let daily = move || Calendar::daily(first, "UTC");
        commit(&app, move |tx| _ = tx.schedule(NAME, daily().since(first), renew("a"))).await;
        app.pass(SECOND).await;
        commit(&app, move |tx| _ = tx.schedule(NAME, daily(), renew("b"))).await;
        commit(&app, move |tx| _ = tx.schedule(NAME, daily().since(first), renew("b"))).await;
        reach(&app, "2026-01-03T12:00Z").await;
        commit(&app, move |tx| {
            tx.unsend(NAME);
            tx.schedule(NAME, daily().every(3), renew("c"));
        })
        .await;
        reach(&app, "2026-01-06T12:00Z").await;
        let expected = ["a 01-01T00:00", "b 01-02T00:00", "b 01-03T00:00", "c 01-04T00:00"];
        assert_eq!(app.notes().await, expected);
    });
}

#[test]
fn a_change_during_a_pause_loses_no_occurrence() {
    run(1, async |host| {
        let app = start(&host).await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("a"))).await;
        pause(&app).await;
        for (time, cron) in [("2026-01-01T02:20Z", "45 * * * *"), ("2026-01-01T03:20Z", "@daily")] {
            reach(&app, time).await;
            commit(&app, move |tx| _ = tx.schedule(NAME, Calendar::cron(cron, "UTC"), renew("b")))
                .await;
        }
        reach(&app, "2026-01-02T05:00Z").await;
        assert_eq!(app.notes().await, [""; 0]);
        resume(&app).await;
        let expected = ["b 01-01T01:00", "b 01-01T02:00", "b 01-01T02:45", "b 01-02T00:00"];
        assert_eq!(app.notes().await, expected);
    });
}

#[test]
fn a_change_does_not_repeat_an_occurrence_that_runs_without_a_tx() {
    run(1, async |host| {
        let app = start(&host).await;
        commit(&app, |tx| _ = tx.schedule(NAME, Calendar::daily(tx.now(), "UTC"), tell("slow")))
            .await;
        app.pass(SECOND).await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), tell("hourly"))).await;
        app.pass(20 * MINUTE).await;
        assert_eq!(app.partner.calls(), ["slow"]);
        app.pass(20 * MINUTE).await;
        assert_eq!(app.partner.calls(), ["slow", "hourly"]);
    });
}

#[test]
fn a_change_keeps_the_failed_attempts_of_a_large_occurrence() {
    run(1, async |host| {
        let app = start(&host).await;
        app.partner.fail_only(&[&"a".repeat(600)]);
        let stage = |tx: &mut Tx| {
            let first = at("2026-01-01T00:00Z");
            let daily = Calendar::daily(first, "UTC").since(first);
            tx.schedule(NAME, daily, tell(&"a".repeat(600))).retry(Retry::fixed(3, HOUR));
        };
        for _created_and_changed in 0..2 {
            commit(&app, stage).await;
            app.pass(SECOND).await;
            let attempts = app.node().sends().get(NAME).await.expect("it waits").attempts;
            assert_eq!((app.partner.calls().len(), attempts), (1, 1));
        }
    });
}

#[test]
fn an_occurrence_changes_or_ends_its_own_schedule() {
    run(1, async |host| {
        let app = start(&host).await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("trial"))).await;
        reach(&app, "2026-01-02T05:00Z").await;
        assert_eq!(app.notes().await, ["trial 01-01T01:00", "paid 01-02T01:00"]);
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("last"))).await;
        reach(&app, "2026-01-02T09:00Z").await;
        assert_eq!(app.notes().await[2..], ["last 01-02T06:00"]);
        assert_eq!(names(app.node()).await, [""; 0]);
    });
}

#[test]
fn a_dead_occurrence_is_a_letter_of_its_own_and_the_schedule_goes_on() {
    run(1, async |host| {
        let app = start(&host).await;
        app.partner.fail_only(&["down"]);
        commit(&app, |tx| {
            tx.schedule("a", hourly(), renew("no"));
            tx.schedule("b", hourly(), tell("down")).retry(Retry::fixed(2, SECOND));
        })
        .await;
        reach(&app, "2026-01-01T02:10Z").await;
        let letters = ["@2026-01-01T01:00:00.000Z", "@2026-01-01T02:00:00.000Z"];
        let of = |name: &str| ["", letters[0], letters[1]].map(|end| format!("{name}{end}"));
        assert_eq!(names(app.node()).await, [of("a"), of("b")].concat());
        assert_eq!(app.partner.calls().len(), 4);

        app.partner.fail_only(&[]);
        app.node().sends().retry(&of("b")[1]).await.expect("retried");
        app.pass(SECOND).await;
        assert_eq!((app.partner.calls().len(), names(app.node()).await.len()), (5, 5));
        let next = app.node().sends().get("b").await.expect("it waits");
        assert_eq!((next.due, next.attempts), (Some(at("2026-01-01T03:00Z")), 0));
    });
}

#[test]
fn each_occurrence_has_its_own_expiry_and_its_own_follow_up() {
    run(1, async |host| {
        let mut app = start(&host).await;
        commit(&app, |tx| {
            tx.schedule(NAME, hourly(), renew("a")).expires_after(20 * MINUTE).or_else(Suspend);
        })
        .await;
        outage_until(&mut app, "2026-01-01T02:10Z").await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("no")).or_else(Suspend)).await;
        reach(&app, "2026-01-01T03:10Z").await;
        let mut notes = app.notes().await;
        notes.sort();
        assert_eq!(notes, ["a 01-01T02:00", "suspend 01-01T01:00", "suspend 01-01T03:00"]);
        assert_eq!(names(app.node()).await, [NAME]);
    });
}

#[test]
fn an_operator_runs_an_occurrence_early_and_ends_a_schedule() {
    run(1, async |host| {
        let app = start(&host).await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("a"))).await;
        app.node().sends().run_now(NAME, None).await.expect("due");
        app.pass(SECOND).await;
        assert_eq!(app.notes().await, ["a 01-01T01:00"]);
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("b"))).await;
        reach(&app, "2026-01-01T02:10Z").await;
        app.node().sends().discard(NAME).await.expect("discarded");
        reach(&app, "2026-01-01T04:10Z").await;
        assert_eq!(app.notes().await, ["a 01-01T01:00", "b 01-01T02:00"]);
    });
}

const SAGAS: [&str; 3] = ["begin 01-01T00:31", "end", "begin 01-01T00:32"];

fn each_minute() -> Calendar {
    Calendar::cron("* * * * *", "UTC").since(at("2026-01-01T00:31Z"))
}

#[test]
fn the_sagas_of_two_occurrences_do_not_overlap() {
    run(1, async |host| {
        let mut app = start(&host).await;
        commit(&app, |tx| _ = tx.schedule(NAME, each_minute(), Collect)).await;
        app.pass(130 * SECOND).await;
        app.restart().await;
        app.pass(170 * SECOND).await;
        assert_eq!(app.notes().await, SAGAS);
    });
}

#[test]
fn the_saga_of_an_occurrence_gets_no_event_from_before_it() {
    run(1, async |host| {
        let mut app = start(&host).await;
        app.release(function!(|saga, _, _| {
            let paid = saga.next::<Noted>("in").await?;
            saga.send(note(&paid.text)).await
        }))
        .await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), Flow { number: 0 })).await;
        app.publish("in", "early").await;
        for (time, text) in [("2026-01-01T01:10Z", "first"), ("2026-01-01T02:10Z", "second")] {
            reach(&app, time).await;
            app.publish("in", text).await;
            app.pass(SECOND).await;
        }
        assert_eq!(app.notes().await, ["first", "second"]);
    });
}

#[test]
fn what_cannot_work_is_refused_before_the_commit() {
    run(1, async |host| {
        let app = start(&host).await;
        let now = host.wall();
        let calendars = [
            (Calendar::monthly(now, "Europe/Berln"), "`Europe/Berln` is no IANA time zone"),
            (Calendar::cron("0 25 * * *", BERLIN), "MINUTE HOUR"),
            (Calendar::cron("0 0 30 2 *", BERLIN), "never due"),
            (Calendar::cron("0 9 * * * Asia/Tokyo", BERLIN), "has a zone"),
            (hourly().every(2), "has no `every`"),
            (Calendar::daily(now, BERLIN).every(0), "`every` is zero"),
            (Calendar::daily(at("2200-01-01T00:00Z"), BERLIN), "within 100 years"),
        ];
        for (calendar, expected) in calendars {
            let why =
                refusal(&app, move |tx| _ = tx.schedule(NAME, calendar.clone(), renew("a"))).await;
            assert!(why.contains(expected), "{why}");
        }
        let why =
            refusal(&app, |tx| _ = tx.schedule(NAME, hourly(), Collect).concurrency("a", 2)).await;
        assert!(why.contains("would overlap"), "{why}");
        let both = |tx: &mut Tx| {
            tx.schedule(NAME, hourly(), renew("a"));
            tx.send(renew("a")).named(NAME);
        };
        let why = refusal(&app, both).await;
        assert!(why.contains("give the job another name"), "{why}");
        assert_eq!(names(app.node()).await, [""; 0]);

        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("a"))).await;
        let why = refusal(&app, |tx| _ = tx.send(renew("once")).named(NAME)).await;
        assert!(why.contains("it would end the schedule `renew`"), "{why}");
        let why = refusal(&app, |tx| _ = tx.schedule(NAME, hourly(), Suspend)).await;
        assert!(why.contains("it would replace `renew`"), "{why}");
    });
}

#[test]
fn the_testkit_runs_an_occurrence_and_checks_a_calendar() {
    let time = at("2026-01-01T01:00Z");
    given().occurrence(time).when(&Renewals, renew("trial")).then_sends(|tx| {
        tx.schedule(NAME, Calendar::daily(time, "UTC"), renew("paid"));
    });
    let misspelled = async |tx: &mut Tx| {
        tx.schedule(NAME, Calendar::daily(time, "Berlin"), renew("a"));
        Answer::<()>::Ok(())
    };
    given().when_calling(misspelled).then_fault(FaultCode::InvalidMessage);
}

#[test]
fn each_tenant_has_its_own_schedule_and_its_own_dead_letters() {
    run(1, async |host| {
        let app = start_with(&host, |builder| {
            builder.service(|_| Renewals).separate_tenants().shared_by_tenants::<Book>()
        })
        .await;
        commit(&app, |tx| {
            for (tenant, plan) in [("acme", "last"), ("globex", "a"), ("initech", "a")] {
                tx.schedule(NAME, hourly(), renew(plan)).tenant(tenant);
            }
        })
        .await;
        reach(&app, "2026-01-01T01:10Z").await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("no")).tenant("initech")).await;
        reach(&app, "2026-01-01T02:10Z").await;
        let mut notes = app.notes().await;
        notes.sort();
        assert_eq!(notes, ["a 01-01T01:00", "a 01-01T01:00", "a 01-01T02:00", "last 01-01T01:00"]);
        let expected =
            ["renew%@globex", "renew%@initech", "renew@2026-01-01T02:00:00.000Z%@initech"];
        assert_eq!(names(app.node()).await, expected);
    });
}

#[test]
fn a_restored_schedule_is_held_even_after_a_change_and_then_catches_up() {
    run(1, async |host| {
        let mut app = start(&host).await;
        app.dir = Some("/data");
        app.restart().await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("a"))).await;
        app.node().backup("/backups").await.expect("a backup");
        reach(&app, "2026-01-01T02:10Z").await;
        app.restore().await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("b"))).await;
        app.pass(MINUTE).await;
        assert_eq!(app.notes().await, [""; 0]);
        app.node().resume_restored().await.expect("resumed");
        app.pass(10 * SECOND).await;
        assert_eq!(app.notes().await, ["b 01-01T01:00", "b 01-01T02:00"]);
    });
}

#[test]
fn a_schedule_counts_once_against_the_limit_of_jobs() {
    run(1, async |host| {
        let app = start_with(&host, |builder| {
            let mut limits = Limits::default();
            limits.sends = 1;
            builder.service(|_| Renewals).limits(limits)
        })
        .await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("a"))).await;
        reach(&app, "2026-01-01T02:10Z").await;
        assert_eq!(app.notes().await.len(), 2);
        assert!(app.transact(|tx| _ = tx.send(tell("more"))).await.is_err());
    });
}

/// [`Renew`] in a later release.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "renew", version = 2, past = RenewV1)]
struct RenewV2 {
    plan: String,
}

#[derive(catga::Past, Deserialize)]
#[past(name = "renew", version = 1)]
struct RenewV1(String);

impl From<RenewV1> for RenewV2 {
    fn from(RenewV1(plan): RenewV1) -> Self {
        Self { plan }
    }
}

struct LaterRenewals;

#[service]
impl LaterRenewals {
    async fn renew(&self, cmd: RenewV2, tx: &mut Tx) -> Answer<()> {
        tx.append(noted("notes", &format!("v2 {}", cmd.plan)));
        Ok(())
    }
}

#[test]
fn a_release_converts_the_command_of_each_later_occurrence() {
    run(1, async |host| {
        let mut app = start(&host).await;
        commit(&app, |tx| _ = tx.schedule(NAME, hourly(), renew("a"))).await;
        reach(&app, "2026-01-01T01:10Z").await;
        app.configure = |builder| builder.service(|_| LaterRenewals);
        app.release(NO_SAGA).await;
        reach(&app, "2026-01-01T03:10Z").await;
        assert_eq!(app.notes().await, ["a 01-01T01:00", "v2 a", "v2 a"]);
    });
}

/// A node with the service [`Office`].
fn office(partner: &Arc<Partner>) -> Builder {
    let office = Office { partner: partner.clone(), function: NO_SAGA };
    Catga::builder().host(partner.host.clone()).service(move |_| office)
}

async fn commit_at(node: &Node, partner: &Partner, stage: fn(&mut Tx)) {
    partner.set_transaction(move |tx| {
        stage(tx);
        ok("")
    });
    node.send(Transact {}).await.expect("recorded");
}

/// Starts an application that schedules the commands of a second one.
async fn two_applications(partner: &Arc<Partner>, calls: &MemoryCalls) -> (Node, Node) {
    partner.host.set_wall(at("2026-01-01T00:30Z"));
    let export = Export::new().contract::<RenewalsApi>().caller("desk").over(calls.of("billing"));
    let billing = Box::pin(office(partner).service(|_| Renewals).export(export).start());
    let billing = billing.await.expect("it starts");
    let import = Import::new("billing", calls.of("desk")).contract::<RenewalsApi>();
    let desk = Box::pin(office(partner).import(import).start()).await.expect("it starts");
    (desk, billing)
}

#[test]
fn another_application_runs_an_occurrence_once_although_it_changes_without_an_answer() {
    run(1, async |host| {
        let partner = Partner::new(&host);
        let calls = MemoryCalls::new();
        let (desk, billing) = two_applications(&partner, &calls).await;
        commit_at(&desk, &partner, |tx| _ = tx.schedule(NAME, hourly(), renew("a"))).await;
        host.sleep(SECOND).await;
        host.set_wall(at("2026-01-01T00:58Z"));
        host.sleep(119 * SECOND).await;
        let faults = CallFaults { lost_responses: 1.0, ..CallFaults::default() };
        calls.disturb(host.clone(), faults);
        host.sleep(5 * SECOND).await;
        assert_eq!(notes(&billing).await, ["a 01-01T01:00"]);

        commit_at(&desk, &partner, |tx| _ = tx.schedule(NAME, hourly(), renew("b"))).await;
        calls.heal();
        host.set_wall(at("2026-01-01T02:10Z"));
        host.sleep(3 * MINUTE).await;
        assert_eq!(notes(&billing).await, ["a 01-01T01:00", "b 01-01T02:00"]);
        assert_eq!(names(&desk).await, [NAME]);
    });
}

#[test]
fn the_sagas_of_two_occurrences_do_not_overlap_in_another_application() {
    run(1, async |host| {
        let partner = Partner::new(&host);
        let calls = MemoryCalls::new();
        let (desk, billing) = two_applications(&partner, &calls).await;
        commit_at(&desk, &partner, |tx| _ = tx.schedule(NAME, each_minute(), Collect)).await;
        host.sleep(5 * MINUTE).await;
        assert_eq!(notes(&billing).await, SAGAS);
    });
}

async fn start_golden(partner: &Arc<Partner>) -> Node {
    let builder = office(partner).service(|_| Renewals).name("golden");
    builder.data_dir(DataDir::new("/data").segment_bytes(4096)).start().await.expect("it starts")
}

fn write_golden(golden: &Path) {
    run(1, async |host| {
        host.set_wall(at("2026-01-01T00:30Z"));
        let partner = Partner::new(&host);
        let node = start_golden(&partner).await;
        node.pauses().pause(Pausable::Sends, "renew", "ann", "a test").await.expect("paused");
        commit_at(&node, &partner, |tx| {
            let first = at("2026-01-31T09:00+01:00");
            tx.schedule("changed", hourly(), renew("changed"));
            tx.schedule("monthly", Calendar::monthly(first, BERLIN), renew("no")).or_else(Suspend);
            tx.schedule("one", Calendar::daily(first, BERLIN).every(2), renew("one"))
                .missed(Missed::One);
            tx.schedule("none", Calendar::weekly(first, BERLIN), renew("none"))
                .missed(Missed::None);
        })
        .await;
        host.set_wall(at("2026-01-01T02:30Z"));
        commit_at(&node, &partner, |tx| {
            tx.schedule(
                "changed",
                Calendar::yearly(at("2026-02-01T00:00Z"), "UTC"),
                renew("changed"),
            );
        })
        .await;
        node.shutdown().await;
        save_disk(&host, golden);
    });
}

/// Opens `tests/golden/recurring-sends`. `GOLDEN_RECURRING_SENDS=DIR` writes such a directory.
#[test]
fn stored_schedules_go_on() {
    if let Some(dir) = std::env::var_os("GOLDEN_RECURRING_SENDS") {
        write_golden(dir.as_ref());
    }
    run(2, async |host| {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/recurring-sends");
        load_disk(&host, &golden).await;
        host.set_wall(at("2026-01-01T02:40Z"));
        let node = start_golden(&Partner::new(&host)).await;
        node.pauses().resume(Pausable::Sends, "renew").await.expect("resumed");
        host.sleep(SECOND).await;
        host.set_wall(at("2026-03-01T12:00Z"));
        host.sleep(2 * MINUTE).await;
        let mut notes = notes(&node).await;
        notes.sort();
        let changed = ["changed 01-01T01:00", "changed 01-01T02:00", "changed 02-01T00:00"];
        assert_eq!(notes[..3], changed);
        assert_eq!(notes[3..], ["one 02-28T08:00", "suspend 01-31T08:00", "suspend 02-28T08:00"]);
        assert_eq!(names(&node).await, ["changed", "monthly", "none", "one"]);
    });
}
