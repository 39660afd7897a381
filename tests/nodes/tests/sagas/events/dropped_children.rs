//! A saga that waits for an event which a dropped child has got is paused.

use std::pin::pin;

use catga_tests::office::*;

const X: u64 = 1;
const Y: u64 = 2;
const BOTH: u64 = 3;
const NESTED: u64 = 4;
const OF_CHILDREN: u64 = 5;
const WITH_DEADLINE: u64 = 6;
const COMPENSATED: u64 = 7;
const REMINDING: u64 = 8;
const USED: u64 = 9;
const MARKED: u64 = 10;
const SLEEPING: u64 = 11;
const DROPPING: u64 = 12;
const PARENT_OF_DROPPING: u64 = 13;

async fn send(saga: &Saga, number: u64) -> Reply {
    saga.send(Flow { number }).await
}

/// Most children get the event of `x`, and then wait in vain for one of `y`.
async fn child(saga: &Saga, number: u64) -> Reply {
    let x = || saga.next::<Noted>("x");
    match number {
        X => return Ok(x().await?.text),
        BOTH => _ = x().await,
        NESTED => _ = send(saga, BOTH).await,
        OF_CHILDREN => _ = send(saga, X).await,
        WITH_DEADLINE => {
            saga.deadline(MINUTE / 2);
            x().await?;
        }
        COMPENSATED => _ = saga.send(note(&x().await?.text)).compensate(note("undo")).await,
        REMINDING => {
            let remind = async {
                saga.sleep(MINUTE / 2).await;
                saga.send(tell("reminder")).await
            };
            _ = join(x(), remind).await;
        }
        USED => _ = saga.send(note(&x().await?.text)).await,
        MARKED => return Ok(x().may_miss_events().await?.text),
        SLEEPING => {
            saga.sleep(SECOND).await;
            return ok("");
        }
        DROPPING => {
            let both = join(x(), saga.next::<Noted>("y"));
            select(pin!(both), saga.sleep(MINUTE / 2)).await;
            x().await?;
        }
        PARENT_OF_DROPPING => _ = send(saga, DROPPING).await,
        _ => {}
    }
    Ok(saga.next::<Noted>("y").await?.text)
}

/// Whether a saga is paused if a parent runs `$first`, and then sends the child `$later`.
macro_rules! pauses {
    (|$saga:ident| $first:expr, $later:expr) => {
        pauses_with(function!(|$saga, _, number| {
            if number > 0 {
                return child($saga, number).await;
            }
            _ = $first;
            send($saga, $later).await
        }))
    };
}

/// The keys of the paused sagas.
async fn paused(app: &TestApp) -> Vec<String> {
    let page = app.node().sagas().list(Some(SagaState::Paused), "", 100).await.expect("listed");
    page.items.into_iter().map(|saga| saga.key).collect()
}

fn pauses_with(function: Function) -> bool {
    run(1, async |host| {
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        app.publish("x", "a").await;
        app.pass(SECOND).await;
        app.restart().await;
        app.pass(2 * MINUTE).await;
        !paused(&app).await.is_empty()
    })
}

async fn for_a_minute(saga: &Saga, numbers: &[u64]) {
    let children = join_all(numbers.iter().map(|number| saga.send(Flow { number: *number })));
    select(pin!(children), saga.sleep(MINUTE)).await;
}

#[test]
fn the_event_of_a_dropped_child_pauses_the_saga_that_would_miss_it() {
    let found = [
        pauses!(|saga| for_a_minute(saga, &[BOTH]).await, BOTH),
        pauses!(|saga| saga.send(Flow { number: BOTH }).within(MINUTE).await, X),
        pauses!(|saga| send(saga, WITH_DEADLINE).await, X),
        pauses!(|saga| for_a_minute(saga, &[NESTED]).await, NESTED),
        pauses!(|saga| for_a_minute(saga, &[OF_CHILDREN]).await, X),
        pauses!(|saga| for_a_minute(saga, &[COMPENSATED]).await, X),
        pauses!(|saga| for_a_minute(saga, &[REMINDING]).await, X),
        pauses!(|saga| for_a_minute(saga, &[X, Y]).await, X),
        pauses!(
            |saga| {
                let held = select(saga.send(Flow { number: X }), saga.sleep(SECOND / 2)).await;
                saga.sleep(MINUTE).await;
                drop(held);
            },
            X
        ),
    ];
    assert_eq!(found, [true; 9]);
}

#[test]
fn an_event_that_is_answered_used_marked_or_not_awaited_again_does_not_pause() {
    let found = [
        pauses!(|saga| for_a_minute(saga, &[X]).await, X),
        pauses!(|saga| for_a_minute(saga, &[USED]).await, X),
        pauses!(|saga| for_a_minute(saga, &[BOTH]).await, MARKED),
        pauses!(|saga| for_a_minute(saga, &[BOTH]).await, Y),
        pauses!(|saga| for_a_minute(saga, &[SLEEPING, Y]).await, SLEEPING),
        pauses!(|saga| for_a_minute(saga, &[X, WITH_DEADLINE]).await, X),
    ];
    assert_eq!(found, [false; 6]);
}

#[test]
fn later_children_do_not_each_replay_all_dropped_ones() {
    const CHILDREN: usize = 40;
    let function = function!(|saga, partner, number| {
        if number > 0 {
            partner.call("replay").await?;
            _ = join(saga.next::<Noted>("x"), saga.send(tell("hello"))).await;
            return child(saga, Y).await;
        }
        for _ in 0..2 {
            for_a_minute(saga, &[X; CHILDREN]).await;
            saga.sleep(5 * SECOND).await;
        }
        ok("")
    });
    run(1, async |host| {
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.publish("x", "a").await;
        app.pass(70 * SECOND).await;
        let replays = app.partner.calls().iter().filter(|it| *it == "replay").count();
        assert!(replays < 10 * CHILDREN, "{replays}");
        assert_eq!(paused(&app).await.len(), CHILDREN);
    });
}

#[test]
fn a_parent_does_not_time_out_a_child_that_is_paused_for_an_event() {
    let function = function!(|saga, _, number| {
        if number > 0 {
            return child(saga, number).await;
        }
        for _ in 0..5 {
            if let Ok(text) = saga.send(Flow { number: BOTH }).within(MINUTE).await {
                return Ok(text);
            }
        }
        REFUSED
    });
    run(1, async |host| {
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        app.publish("x", "a").await;
        app.assert_blocked(SagaState::Paused, "is a child that is paused").await;
        app.restart().await;
        app.publish("y", "b").await;
        app.pass(10 * MINUTE).await;

        let page = app.node().sagas().list(Some(SagaState::Paused), "", 3).await.expect("listed");
        let child = page.items.iter().find(|saga| saga.key != "k").expect("the child is paused");
        let child = app.node().sagas().get(&child.command, &child.key, child.principal.as_deref());
        child.accept().await.expect("paused");
        app.pass(SECOND).await;
        app.saga().retry().await.expect("paused");
        assert_eq!(app.answer().await, ok("b"));
    });
}

/// The saga `k` gives `children` a minute.
async fn impatient(saga: &Saga, number: u64, children: &[u64]) -> Reply {
    if number > 0 {
        return child(saga, number).await;
    }
    for_a_minute(saga, children).await;
    REFUSED
}

#[test]
fn no_ancestor_times_out_a_paused_child_among_many_or_after_a_takeover() {
    let functions: [Function; 3] = [
        function!(|saga, _, number| impatient(saga, number, &[DROPPING]).await),
        function!(|saga, _, number| impatient(saga, number, &[DROPPING; 17]).await),
        function!(|saga, _, number| impatient(saga, number, &[PARENT_OF_DROPPING]).await),
    ];
    for function in functions {
        for is_taken_over in [false, true] {
            run(1, async |host| {
                let mut app = TestApp::start(&host, function).await;
                app.begin().await;
                app.publish("x", "a").await;
                app.pass(40 * SECOND).await;
                if is_taken_over {
                    app.power_cut().await;
                    app.pass(10 * MINUTE).await;
                    app.restart().await;
                }
                app.assert_blocked(SagaState::Paused, "is a child that is paused").await;
            });
        }
    }
}

#[test]
fn a_repaired_child_is_timed_out_as_usual() {
    let function = function!(|saga, _, number| impatient(saga, number, &[DROPPING]).await);
    run(1, async |host| {
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.publish("x", "a").await;
        app.pass(40 * SECOND).await;
        let page = app.node().sagas().list(Some(SagaState::Paused), "", 1).await.expect("listed");
        let child = page.items.first().expect("the child is paused");
        let child = app.node().sagas().get(&child.command, &child.key, child.principal.as_deref());
        child.skip().await.expect("paused");
        assert_eq!(app.answer().await, REFUSED);
    });
}

#[test]
fn a_long_loop_of_children_does_not_pause_until_its_join_loses() {
    let function = function!(|saga, _, number| {
        if number > 0 {
            return child(saga, number).await;
        }
        loop {
            for_a_minute(saga, &[X, Y]).await;
        }
    });
    run(1, async |host| {
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        for book in ["x", "y"].repeat(100) {
            app.publish(book, "a").await;
            app.pass(SECOND / 20).await;
        }
        assert_eq!(paused(&app).await, [""; 0]);
        app.publish("x", "a").await;
        app.pass(2 * MINUTE).await;
        app.assert_blocked(SagaState::Paused, "has dropped its reply").await;
        app.saga().skip().await.expect("paused");
        app.pass(SECOND).await;
        assert_eq!(paused(&app).await, [""; 0]);
    });
}
