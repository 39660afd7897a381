//! A saga that waits again for an event which a dropped future has got is paused.

use std::pin::pin;

use catga_tests::office::*;
use futures_util::future::try_join;

/// Waits a minute for both events.
async fn both(saga: &Saga) -> Option<Reply> {
    let both = pin!(join(saga.next::<Noted>("x"), saga.next::<Noted>("y")));
    match select(both, saga.sleep(MINUTE)).await {
        Either::Left(((Ok(x), Ok(y)), _)) => Some(Ok(x.text + &y.text)),
        _ => None,
    }
}

/// The answer and whether the saga has paused, if `x` gets an event, and 90 s later `y` and `x` get one. An operator
/// skips the dropped event.
fn outcome(function: Function) -> (Reply, bool) {
    run(1, async |host| {
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        app.publish("x", "a").await;
        app.pass(SECOND).await;
        app.restart().await;
        app.pass(90 * SECOND).await;
        app.publish("y", "b").await;
        app.publish("x", "c").await;
        app.pass(SECOND).await;
        let has_paused = app.saga().skip().await.is_ok();
        (app.answer().await, has_paused)
    })
}

#[test]
fn a_paused_saga_stays_paused_over_a_restart_and_gets_the_event_after_an_accept() {
    let function = function!(|saga, _, _| loop {
        if let Some(reply) = both(saga).await {
            return reply;
        }
    });
    run(1, async |host| {
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        app.publish("x", "a").await;
        app.assert_blocked(SagaState::Paused, "version 1 of book/x").await;
        app.restart().await;
        app.assert_warns("the function has dropped it").await;
        app.assert_blocked(SagaState::Paused, "version 1 of book/x").await;
        app.publish("y", "b").await;
        app.saga().accept().await.expect("paused");
        assert_eq!(app.answer().await, ok("ab"));
    });
}

#[test]
fn a_later_wait_for_the_event_of_a_dropped_join_pauses() {
    let in_loop = function!(|saga, _, _| loop {
        if let Some(reply) = both(saga).await {
            return reply;
        }
        saga.send(tell("reminder")).await?;
    });
    let in_runs = function!(|saga, _, number| match both(saga).await {
        Some(reply) => reply,
        None => saga.again(Flow { number }).await,
    });
    let alone = function!(|saga, _, _| {
        both(saga).await;
        Ok(saga.next::<Noted>("x").await?.text)
    });
    let in_sequence = function!(|saga, _, _| {
        let both = async { (saga.next::<Noted>("x").await, saga.next::<Noted>("y").await) };
        select(pin!(both), saga.sleep(MINUTE)).await;
        Ok(saga.next::<Noted>("x").await?.text)
    });
    let with_timer = function!(|saga, _, _| {
        select(pin!(join(saga.next::<Noted>("x"), saga.sleep(HOUR))), saga.next::<Noted>("y"))
            .await;
        Ok(saga.next::<Noted>("x").named("again").await?.text)
    });
    let to_several_steps = function!(|saga, _, _| {
        let patience = pin!(async {
            saga.sleep(MINUTE / 2).await;
            _ = saga.send(tell("reminder")).await;
            saga.sleep(MINUTE / 2).await;
        });
        select(pin!(join(saga.next::<Noted>("x"), saga.next::<Noted>("y"))), patience).await;
        Ok(saga.next::<Noted>("x").await?.text)
    });
    let by_timeout = function!(|saga, _, _| {
        let (x, y) = (saga.next::<Noted>("x"), saga.next::<Noted>("y"));
        _ = try_join(x.named("first"), y.within(MINUTE)).await;
        Ok(saga.next::<Noted>("x").await?.text)
    });
    assert_eq!([in_loop, in_runs].map(outcome), [(ok("cb"), true), (ok("cb"), true)]);
    let outcomes = [alone, in_sequence, with_timer, to_several_steps, by_timeout].map(outcome);
    assert_eq!(outcomes, [(); 5].map(|()| (ok("c"), true)));
}

#[test]
fn an_event_that_is_kept_used_marked_or_not_awaited_again_does_not_pause() {
    let kept = function!(|saga, _, _| {
        let mut both = pin!(join(saga.next::<Noted>("x"), saga.next::<Noted>("y")));
        loop {
            if let Either::Left(((x, y), _)) = select(&mut both, saga.sleep(MINUTE)).await {
                return Ok(x?.text + &y?.text);
            }
        }
    });
    let wins = function!(|saga, _, _| {
        let both = pin!(join(saga.next::<Noted>("x"), saga.next::<Noted>("y")));
        select(both, saga.next::<Noted>("cancelled")).await;
        Ok(saga.next::<Noted>("x").await?.text)
    });
    let marked = function!(|saga, _, _| {
        let both = pin!(join(saga.next::<Noted>("x").may_miss_events(), saga.next::<Noted>("y")));
        select(both, saga.sleep(MINUTE)).await;
        Ok(saga.next::<Noted>("x").await?.text)
    });
    let used = function!(|saga, _, _| {
        let noted = async { saga.send(note(&saga.next::<Noted>("x").await?.text)).await };
        select(pin!(join(noted, saga.next::<Noted>("y"))), saga.sleep(MINUTE)).await;
        Ok(saga.next::<Noted>("x").await?.text)
    });
    let in_batches = function!(|saga, _, _| {
        let (mut end, mut batch) = (saga.sleep(MINUTE), String::new());
        while let Either::Left((event, _)) = select(saga.next::<Noted>("x"), &mut end).await {
            batch += &event?.text;
        }
        Ok(batch + &saga.next::<Noted>("x").await?.text)
    });
    let ends = function!(|saga, _, _| both(saga).await.unwrap_or(REFUSED));
    let outcomes = [kept, wins, marked, used, in_batches, ends].map(outcome);
    let answers = [ok("ab"), ok("c"), ok("c"), ok("c"), ok("ac"), REFUSED];
    assert_eq!(outcomes, answers.map(|answer| (answer, false)));
}

/// Gets `rounds` pairs of events that each need a replay, and then drops an event.
async fn drop_after_pairs(saga: &Saga, rounds: u64) -> Reply {
    saga.sleep(MINUTE).await;
    for round in 0..=rounds {
        let second = if round < rounds { "y" } else { "never" };
        let both = pin!(join(saga.next::<Noted>("x"), saga.next::<Noted>(second)));
        select(both, saga.next::<Noted>("stop")).await;
    }
    Ok(saga.next::<Noted>("x").await?.text)
}

#[test]
fn the_search_for_dropped_events_goes_on_after_many_joins_that_have_won() {
    const ROUNDS: u64 = 20;
    run(1, async |host| {
        let function = function!(|saga, _, _| drop_after_pairs(saga, ROUNDS).await);
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        let pairs = (0..ROUNDS).flat_map(|_| ["x", "y"]);
        for book in pairs.chain(["x", "stop"]) {
            app.publish(book, "").await;
        }
        app.assert_blocked(SagaState::Paused, "version 21 of book/x").await;
    });
}
