//! `next_all` takes all its events or none.

use catga_tests::office::*;

/// Waits five times for a minute.
const IN_A_LOOP: Function = function!(|saga, _, _| {
    for _ in 0..5 {
        let both = (saga.next::<Noted>("x"), saga.next::<Noted>("y"));
        if let Ok((x, y)) = saga.next_all(both).within(MINUTE).await {
            return Ok(x.text + &y.text);
        }
    }
    REFUSED
});

#[test]
fn an_event_outlasts_timeouts_lost_selects_runs_and_a_restart() {
    let in_selects = function!(|saga, _, _| loop {
        let both = saga.next_all((saga.next::<Noted>("x"), saga.next::<Noted>("y")));
        if let Either::Left((events, _)) = select(both, saga.sleep(MINUTE)).await {
            let (x, y) = events?;
            return Ok(x.text + &y.text);
        }
    });
    let in_runs = function!(|saga, _, number| {
        let both = (saga.next::<Noted>("x"), saga.next::<Noted>("y"));
        let Ok((x, y)) = saga.next_all(both).within(MINUTE).await else {
            return saga.again(Flow { number }).await;
        };
        Ok(x.text + &y.text)
    });
    for function in [IN_A_LOOP, in_selects, in_runs] {
        run(1, async |host| {
            let mut app = TestApp::start(&host, function).await;
            app.begin().await;
            app.publish("y", "b").await;
            app.pass(70 * SECOND).await;
            app.restart().await;
            app.pass(70 * SECOND).await;
            app.publish("x", "a").await;
            assert_eq!(app.answer().await, ok("ab"));
        });
    }
}

#[test]
fn waits_for_one_type_get_successive_events_also_in_many_streams() {
    let function = function!(|saga, _, _| {
        let mut waits = vec![saga.next::<Noted>("in"), saga.next::<Noted>("in")];
        for book in 0..20 {
            waits.push(saga.next::<Noted>(&book.to_string()));
        }
        let events = saga.next_all(waits).await?;
        let texts: String = events.into_iter().map(|event| event.text).collect();
        Ok(texts + &saga.next::<Noted>("in").await?.text)
    });
    run(1, async |host| {
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.publish("in", "a").await;
        for book in 0..20 {
            app.pass(SECOND).await;
            app.publish(&book.to_string(), "").await;
        }
        for text in ["b", "c"] {
            app.pass(SECOND).await;
            app.publish("in", text).await;
        }
        assert_eq!(app.answer().await, ok("abc"));
    });
}

#[test]
fn an_event_that_two_groups_await_goes_to_the_first_complete_one() {
    let function = function!(|saga, _, _| {
        let with = |book: &str| saga.next_all((saga.next::<Noted>("x"), saga.next::<Noted>(book)));
        // Both groups find their events in one read.
        saga.sleep(MINUTE).await;
        let (with_y, with_z) = join(with("y"), with("z")).await;
        Ok(with_y?.0.text + &with_z?.0.text)
    });
    run(1, async |host| {
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        for (book, text) in [("x", "a"), ("z", ""), ("y", ""), ("x", "b")] {
            app.publish(book, text).await;
        }
        assert_eq!(app.answer().await, ok("ba"));
    });
}

#[test]
fn a_timeout_names_the_wait_that_lacks_its_event() {
    let function = function!(|saga, _, _| {
        let both = (saga.next::<Noted>("x").named("x"), saga.next::<Noted>("y").named("y"));
        match saga.next_all(both).within(MINUTE).await {
            Ok(_) => REFUSED,
            Err(fault) => ok(fault.message()),
        }
    });
    for (arrived, missing) in [("x", "y"), ("y", "x")] {
        run(1, async |host| {
            let mut app = TestApp::start(&host, function).await;
            app.begin().await;
            app.publish(arrived, "a").await;
            app.restart().await;
            app.pass(2 * MINUTE).await;
            assert_eq!(app.answer().await, ok(&format!("step `{missing}` had no result in time")));
        });
    }
}

#[test]
fn a_timeout_between_two_events_takes_neither_although_both_are_read_at_once() {
    let function = function!(|saga, _, _| {
        let both = (saga.next::<Noted>("x"), saga.next::<Noted>("y"));
        if saga.next_all(both).within(MINUTE).await.is_ok() {
            return REFUSED;
        }
        Ok(saga.next::<Noted>("x").await?.text)
    });
    run(1, async |host| {
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        app.release(function!(|_, _, _| panic!("a bug"))).await;
        app.publish("x", "a").await;
        app.pass(2 * MINUTE).await;
        app.publish("y", "b").await;
        app.release(function).await;
        assert_eq!(app.answer().await, ok("a"));
    });
}

#[test]
fn a_release_with_next_all_continues_a_saga_that_has_dropped_an_event() {
    let with_join = function!(|saga, _, _| loop {
        let both = std::pin::pin!(join(saga.next::<Noted>("x"), saga.next::<Noted>("y")));
        if let Either::Left(_) = select(both, saga.sleep(MINUTE)).await {
            return REFUSED;
        }
    });
    for is_late in [false, true] {
        run(1, async |host| {
            let mut app = TestApp::start(&host, with_join).await;
            app.begin().await;
            app.publish("x", "a").await;
            app.assert_blocked(SagaState::Paused, "`saga.next_all(").await;
            app.release(IN_A_LOOP).await;
            if is_late {
                // The former release has taken the event, so the first timeout drops it again.
                app.pass(70 * SECOND).await;
                app.saga().accept().await.expect("paused");
                app.pass(70 * SECOND).await;
            }
            app.publish("y", "b").await;
            assert_eq!(app.answer().await, ok("ab"));
        });
    }
}
