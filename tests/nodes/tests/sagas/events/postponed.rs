//! A saga whose named send has replaced another counts events from the replacement, and tells of earlier ones.

use catga_tests::office::*;

const MISSED: &str = "saga-missed-events";

const WAITS: Function = function!(|saga, _, _| {
    let event = saga.next::<Noted>("in").within(SECOND).await;
    saga.send(note(&event.map(|it| it.text).unwrap_or_default())).await
});

fn plan(tx: &mut Tx) {
    tx.send(Flow { number: 0 }).after(MINUTE).named("flow");
}

fn plan_anew(tx: &mut Tx) {
    tx.unsend("flow");
    plan(tx);
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "begin")]
struct Begin {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "begin-on-event")]
struct BeginOnEvent {}

struct Planner;

#[service]
impl Planner {
    async fn begin(&self, _: Begin, tx: &mut Tx) -> Answer<()> {
        tx.send(Flow { number: 0 });
        Ok(())
    }

    async fn begin_on_event(&self, _: BeginOnEvent, saga: &Saga) -> Answer<()> {
        saga.next::<Noted>("go").await?;
        saga.send(Begin {}).await
    }

    #[subscriber(name = "planner", each = "cluster", from = "start")]
    async fn noted(&self, event: &Noted, tx: &mut Tx) -> Result<(), Fault> {
        if event.text == "plan" {
            plan(tx);
        }
        Ok(())
    }
}

/// Runs the transactions, restarts, and compares the event that the saga has got and whether it is reported.
fn check(transactions: &[fn(&mut Tx)], got: &str, is_reported: bool) {
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, WAITS, |it| it.service(|_| Planner)).await;
        for transaction in transactions {
            app.transact(*transaction).await.expect("recorded");
            app.pass(SECOND).await;
        }
        app.restart().await;
        app.pass(2 * MINUTE).await;
        assert_eq!(app.notes().await, [got]);
        assert_eq!(app.finds(MISSED), is_reported);
    });
}

fn pay(tx: &mut Tx) {
    tx.append(noted("in", "paid"));
}

#[test]
fn an_event_before_any_replacement_is_a_finding() {
    check(&[plan, pay, plan], "", true);
    check(&[plan, pay, plan, plan], "", true);
}

#[test]
fn so_it_is_if_a_subscriber_postpones_the_saga() {
    let ask = |tx: &mut Tx| tx.append(noted("orders", "plan"));
    check(&[ask, pay, ask], "", true);
}

#[test]
fn so_it_is_if_a_postponed_command_begins_the_saga() {
    let begin = |tx: &mut Tx| _ = tx.send(Begin {}).after(MINUTE).named("begin");
    check(&[begin, pay, begin], "", true);
}

#[test]
fn so_it_is_in_a_round_that_the_postponed_saga_begins() {
    let begin = |tx: &mut Tx| _ = tx.send(BeginOnEvent {}).after(MINUTE).named("begin");
    let go = |tx: &mut Tx| tx.append(noted("go", ""));
    check(&[begin, begin, pay, go], "paid", false);
    check(&[begin, pay, begin, go], "", true);
}

#[test]
fn other_events_and_a_new_beginning_are_no_finding() {
    check(&[pay, plan, plan], "", false);
    check(&[plan, plan, pay], "paid", false);
    check(&[plan, pay, plan, plan_anew], "", false);
}

#[test]
fn the_events_that_postpone_a_watchdog_are_no_finding() {
    let ping = |tx: &mut Tx| tx.append(noted("in", "plan"));
    check(&[ping, ping, ping], "", false);
}

#[test]
fn nor_are_those_of_the_commands_that_postpone_a_debounce() {
    let edit = |tx: &mut Tx| {
        pay(tx);
        plan(tx);
    };
    check(&[edit, edit, edit], "paid", false);
    check(&[edit, plan], "", true);
}
