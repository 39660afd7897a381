//! A saga whose named send has replaced another gets the events since the first send.

use catga_tests::office::*;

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

/// Runs the transactions, restarts, and lets the saga begin.
async fn postpone(app: &mut TestApp, transactions: &[fn(&mut Tx)]) {
    for transaction in transactions {
        app.transact(*transaction).await.expect("recorded");
        app.pass(SECOND).await;
    }
    app.restart().await;
    app.pass(2 * MINUTE).await;
}

/// Compares the event that the saga has got after the transactions.
fn check(transactions: &[fn(&mut Tx)], got: &str) {
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, WAITS, |it| it.service(|_| Planner)).await;
        postpone(&mut app, transactions).await;
        assert_eq!(app.notes().await, [got]);
    });
}

fn pay(tx: &mut Tx) {
    tx.append(noted("in", "paid"));
}

#[test]
fn the_saga_gets_an_event_before_any_replacement() {
    check(&[plan, pay, plan], "paid");
    check(&[plan, pay, plan, plan], "paid");
    check(&[plan, plan, pay], "paid");
}

#[test]
fn so_it_does_if_a_subscriber_postpones_it() {
    let ask = |tx: &mut Tx| tx.append(noted("orders", "plan"));
    check(&[ask, pay, ask], "paid");
}

#[test]
fn so_it_does_if_a_postponed_command_begins_it() {
    let begin = |tx: &mut Tx| _ = tx.send(Begin {}).after(MINUTE).named("begin");
    check(&[begin, pay, begin], "paid");
}

#[test]
fn so_it_does_in_a_round_that_a_postponed_saga_begins() {
    let begin = |tx: &mut Tx| _ = tx.send(BeginOnEvent {}).after(MINUTE).named("begin");
    let go = |tx: &mut Tx| tx.append(noted("go", ""));
    check(&[begin, begin, pay, go], "paid");
    check(&[begin, pay, begin, go], "paid");
}

#[test]
fn events_before_the_first_send_or_a_new_beginning_do_not_count() {
    check(&[pay, plan, plan], "");
    check(&[plan, pay, plan, plan_anew], "");
}

#[test]
fn a_postponed_instalment_does_not_get_the_payment_of_an_earlier_one() {
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, WAITS, |it| it.service(|_| Planner)).await;
        let both = |tx: &mut Tx| {
            pay(tx);
            tx.send(Begin {});
            tx.send(Begin {}).after(MINUTE).named("second");
        };
        let later = |tx: &mut Tx| _ = tx.send(Begin {}).after(MINUTE).named("second");
        postpone(&mut app, &[both, later]).await;
        assert_eq!(app.notes().await, ["paid", ""]);
    });
}

fn edit(tx: &mut Tx, text: &str) {
    tx.append(noted("in", text));
    plan(tx);
}

#[test]
fn a_saga_that_the_awaited_events_have_postponed_pauses() {
    let ping: fn(&mut Tx) = |tx| tx.append(noted("in", "plan"));
    let watchdog = [ping; 3];
    let debounce: [fn(&mut Tx); 3] = [|tx| edit(tx, "a"), |tx| edit(tx, "b"), |tx| edit(tx, "c")];
    for (transactions, is_accepted, got) in
        [(watchdog, false, ""), (debounce, false, "c"), (debounce, true, "a")]
    {
        run(1, async |host| {
            let mut app = TestApp::start_with(&host, WAITS, |it| it.service(|_| Planner)).await;
            postpone(&mut app, &transactions).await;
            let page = app.node().sagas().list(Some(SagaState::Paused), "", 1).await;
            let paused = page.expect("listed").items.pop().expect("it is paused");
            assert!(paused.reason.as_ref().is_some_and(|it| it.contains("call `tx.unsend`")));

            let owner = paused.principal.as_deref();
            let saga = app.node().sagas().get(&paused.command, &paused.key, owner);
            if is_accepted { saga.accept().await } else { saga.skip().await }.expect("paused");
            app.pass(MINUTE).await;
            assert_eq!(app.notes().await, [got]);
        });
    }
}

#[test]
fn it_does_not_pause_with_an_unsend_or_a_marked_wait() {
    let edit_anew = |tx: &mut Tx| {
        pay(tx);
        plan_anew(tx);
    };
    check(&[|tx| edit(tx, "a"), edit_anew], "paid");

    let marked = function!(|saga, _, _| {
        saga.send(note(&saga.next::<Noted>("in").may_miss_events().await?.text)).await
    });
    run(1, async |host| {
        let mut app = TestApp::start(&host, marked).await;
        postpone(&mut app, &[|tx| edit(tx, "a"), |tx| edit(tx, "b")]).await;
        assert_eq!(app.notes().await, ["b"]);
    });
}
