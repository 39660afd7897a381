//! What a saga meets only in weeks of operation, or with unusual inputs.

use std::collections::HashMap;

use catga_fuzz::by_tier;
use catga_host::Host;
use catga_tests::office::*;

const DAY: Duration = Duration::from_hours(24);

#[test]
fn nightly_power_cuts_delay_a_long_timer_by_a_minute_each_at_most() {
    fn days() -> u32 {
        by_tier(2, 14)
    }
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.sleep(days() * DAY).await;
            saga.send(note("due")).await
        });
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        for _ in 0..days() {
            app.pass(DAY - MINUTE / 2).await;
            app.restart().await;
        }
        assert_eq!(app.answer().await, ok("1"));
        assert!((days() * DAY..days() * (DAY + MINUTE)).contains(&host.now()), "{:?}", host.now());
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "count", reply = u32)]
struct Count {
    lines: HashMap<String, u32>,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "add", reply = u32)]
struct Add {
    lines: HashMap<String, u32>,
}

struct Counter;

#[service]
impl Counter {
    async fn count(&self, cmd: Count, saga: &Saga) -> Answer<u32> {
        // Each replay decodes the map anew, and so encodes it in another order.
        let sum = saga.send(Add { lines: cmd.lines }).await?;
        saga.sleep(HOUR).await;
        Ok(sum)
    }

    async fn add(&self, cmd: Add) -> Answer<u32> {
        Ok(cmd.lines.values().sum())
    }
}

#[test]
fn the_order_of_a_hash_map_is_no_other_input_of_a_saga_or_a_step() {
    run(1, async |host| {
        let function = function!(|_, _, _| ok(""));
        let mut app = TestApp::start_with(&host, function, |it| it.service(|_| Counter)).await;
        let count =
            || Count { lines: (1..=40).map(|line: u32| (line.to_string(), line)).collect() };
        let first = app.node().send(count()).key("k").deadline(SECOND).await;
        let fault = first.as_ref().err().and_then(|failure| failure.fault());
        assert_eq!(fault.map(Fault::code), Some(FaultCode::SagaRunning));
        app.restart().await;
        let joined = app.node().send(count()).key("k").deadline(2 * HOUR).await;
        assert_eq!(joined.expect("the saga replies"), 820);
    });
}

#[test]
fn a_past_date_and_no_time_are_due_at_once() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.sleep_until(Timestamp::default()).await;
            saga.sleep(Duration::ZERO).await;
            ok("")
        });
        let app = TestApp::start(&host, function).await;
        let before = host.now();
        assert_eq!(app.answer().await, ok(""));
        assert!(host.now() < before + SECOND, "{:?}", host.now());
    });
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "intruded", stream = Intruder, key = saga)]
struct Intruded {
    saga: String,
}

#[derive(Clone, Default)]
struct Intruder(u32);

#[aggregate(name = "catga.saga")]
impl Intruder {
    fn intruded(&mut self, _event: &Intruded) {
        self.0 += 1;
    }
}

#[test]
fn a_program_records_no_event_in_the_streams_of_sagas() {
    run(1, async |host| {
        let app = TestApp::start(&host, function!(|_, _, _| ok(""))).await;
        let fault = app.node().publish(Intruded { saga: "k".into() }).await.expect_err("reserved");
        assert!(fault.message().contains("is reserved for sagas"), "{fault}");
    });
}
