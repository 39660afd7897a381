//! A step that a release has renamed does not run again.

use catga_tests::office::*;

async fn until_paid(saga: &Saga) -> Reply {
    Ok(saga.next::<Noted>("paid").await?.text)
}

async fn call(saga: &Saga, partner: &Partner, names: &[&str]) -> Reply {
    for name in names {
        saga.run(*name, || partner.call(name)).await?;
    }
    until_paid(saga).await
}

/// Runs `test` once the saga `k` has begun with `former`, and is woken under `new`.
fn released(former: Function, new: Function, test: impl AsyncFnOnce(&mut TestApp)) {
    run(1, async |host| {
        let mut app = TestApp::start(&host, former).await;
        app.begin().await;
        app.pass(MINUTE).await;
        app.release(new).await;
        app.publish("paid", "paid").await;
        test(&mut app).await;
    });
}

#[test]
fn a_step_with_another_name_or_command_pauses_and_is_accepted() {
    let named =
        function!(|it, _, _| it.send(tell("a")).named("old").await.and(until_paid(it).await));
    let unnamed = function!(|it, _, _| it.send(tell("a")).await.and(until_paid(it).await));
    let closure = function!(|it, partner, _| call(it, partner, &["a"]).await);
    for (former, new) in [
        (
            named,
            function!(|it, _, _| it.send(tell("a")).named("new").await.and(until_paid(it).await)),
        ),
        (named, function!(|it, _, _| it.send(tell("b")).await.and(until_paid(it).await))),
        (unnamed, function!(|it, _, _| it.send(note("a")).await.and(until_paid(it).await))),
        (closure, function!(|it, partner, _| call(it, partner, &["b"]).await)),
        (closure, unnamed),
        (unnamed, closure),
    ] {
        released(former, new, async |app| {
            app.assert_blocked(SagaState::Paused, "has not asked for the recorded step").await;
            app.assert_warns("paused").await;
            app.saga().accept().await.expect("paused");
            assert_eq!(app.answer().await, ok("paid"));
            assert_eq!((app.partner.calls(), app.notes().await), (vec!["a".to_owned()], vec![]));
        });
    }
}

#[test]
fn an_added_step_runs_and_a_renamed_one_behind_it_runs_after_a_skip() {
    let former = function!(|it, partner, _| call(it, partner, &["a", "b"]).await);
    let new = function!(|it, partner, _| call(it, partner, &["added", "a", "c"]).await);
    released(former, new, async |app| {
        app.assert_blocked(
            SagaState::Paused,
            "new step `c` and has not asked for the recorded step `b`",
        )
        .await;
        app.saga().skip().await.expect("paused");
        assert_eq!(app.answer().await, ok("paid"));
        assert_eq!(app.partner.calls(), ["a", "b", "added", "c"]);
    });
}

#[test]
fn a_downgrade_does_not_repeat_a_step_that_has_run_under_its_new_name() {
    async fn priced(saga: &Saga, partner: &Partner, name: &str) -> Reply {
        let price = saga.run(name, || partner.call(name)).await?;
        until_paid(saga).await.map(|_| price)
    }
    let quote = function!(|it, partner, _| priced(it, partner, "quote").await);
    let price = function!(|it, partner, _| priced(it, partner, "price").await);
    // The step succeeds in the last of these releases. Then the one before it comes back.
    let cases = [(vec![quote, price], "price"), (vec![quote, price, quote], "quote")];
    for ((releases, name), is_same_time) in cases.iter().flat_map(|it| [(it, false), (it, true)]) {
        run(1, async |host| {
            let mut app = TestApp::start(&host, quote).await;
            app.partner.fail_only(&["quote", "price"]);
            let began = host.wall();
            app.begin().await;
            for release in &releases[1..] {
                app.pass(SECOND).await;
                if is_same_time {
                    host.set_wall(began);
                }
                app.release(*release).await;
            }
            app.partner.fail_only(&[]);
            app.pass(MINUTE).await;
            app.release(releases[releases.len() - 2]).await;
            app.publish("paid", "paid").await;
            let why = format!("has not asked for the recorded step `{name}`");
            app.assert_blocked(SagaState::Paused, &why).await;
            app.saga().accept().await.expect("paused");
            assert_eq!(app.answer().await, ok(name));
        });
    }
}

#[test]
fn a_step_after_the_recorded_ones_is_not_taken_for_a_removed_one() {
    let former = function!(|it, partner, _| call(it, partner, &["a", "b"]).await);
    let new = function!(|it, partner, _| {
        call(it, partner, &["a"]).await?;
        it.run("c", || partner.call("c")).await
    });
    released(former, new, async |app| assert_eq!(app.answer().await, ok("c")));
}

#[test]
fn a_renamed_timer_child_or_compensation_pauses() {
    async fn sleep(saga: &Saga, name: &str) -> Reply {
        saga.sleep(HOUR).named(name).await;
        join(saga.sleep(SECOND), until_paid(saga)).await.1
    }
    async fn child(saga: &Saga, number: u64, name: &str) -> Reply {
        match number {
            0 => join(saga.send(Flow { number: 1 }).named(name), until_paid(saga)).await.0,
            _ => until_paid(saga).await,
        }
    }
    async fn compensated(saga: &Saga, command: impl Command) -> Reply {
        saga.compensate(command);
        until_paid(saga).await
    }
    for (former, new) in [
        (
            function!(|it, _, _| sleep(it, "old").await),
            function!(|it, _, _| sleep(it, "new").await),
        ),
        (
            function!(|it, _, n| child(it, n, "old").await),
            function!(|it, _, n| child(it, n, "new").await),
        ),
        (
            function!(|it, _, _| compensated(it, tell("a")).await),
            function!(|it, _, _| compensated(it, note("a")).await),
        ),
    ] {
        released(former, new, async |app| {
            app.pass(59 * MINUTE).await;
            app.assert_blocked(SagaState::Paused, "has not asked for the recorded step").await;
            app.saga().accept().await.expect("paused");
            assert_eq!(app.answer().await, ok("paid"));
        });
    }
}

#[test]
fn an_open_call_is_not_repeated_with_another_id() {
    async fn pay(saga: &Saga, partner: &Partner, id: &str) -> Reply {
        let id = format!("slow {}", saga.id::<Uuid>(id));
        saga.run("pay", || partner.call(&id)).await
    }
    run(1, async |host| {
        let mut app =
            TestApp::start(&host, function!(|it, partner, _| pay(it, partner, "x").await)).await;
        app.begin().await;
        app.release(function!(|it, partner, _| pay(it, partner, "y").await)).await;
        app.assert_blocked(SagaState::Paused, "with the new name `y`").await;
        assert_eq!(app.partner.calls().len(), 1);
        app.saga().accept().await.expect("paused");
        assert!(app.answer().await.is_ok());
    });
}

#[test]
fn an_open_call_is_not_repeated_with_another_name_and_id() {
    async fn pay(saga: &Saga, partner: &Partner, name: &str) -> Reply {
        let id = format!("slow {}", saga.id::<Uuid>(name));
        saga.run(name, || partner.call(&id)).await
    }
    run(1, async |host| {
        let mut app =
            TestApp::start(&host, function!(|it, partner, _| pay(it, partner, "x").await)).await;
        app.begin().await;
        app.release(function!(|it, partner, _| pay(it, partner, "y").await)).await;
        app.assert_blocked(SagaState::Paused, "has not asked for the recorded step `x`").await;
        assert_eq!(app.partner.calls().len(), 1);
        app.saga().skip().await.expect("paused");
        assert!(app.answer().await.is_ok());
    });
}

#[test]
fn a_named_step_with_another_command_pauses() {
    let former = function!(|it, _, _| join(it.send(tell("a")).named("n"), until_paid(it)).await.0);
    let new = function!(|it, _, _| join(it.send(note("a")).named("n"), until_paid(it)).await.0);
    for (is_same, answer) in [(true, "a"), (false, "1")] {
        released(former, new, async |app| {
            app.assert_blocked(SagaState::Paused, "is recorded as `tell`").await;
            let saga = app.saga();
            if is_same { saga.accept().await } else { saga.skip().await }.expect("paused");
            assert_eq!(app.answer().await, ok(answer));
        });
    }
}

#[test]
fn a_step_that_is_replaced_by_one_with_another_result_type_is_reported() {
    let former = function!(|it, partner, _| call(it, partner, &["a", "b"]).await);
    let removed = function!(|it, partner, _| call(it, partner, &["b"]).await);
    let replaced = function!(|it, partner, _| {
        it.run("c", || async { partner.call("a").await.map(|text| text.len()) }).await?;
        call(it, partner, &["b"]).await
    });
    for (new, is_reported) in [(removed, false), (replaced, true)] {
        released(former, new, async |app| {
            assert_eq!(app.answer().await, ok("paid"));
            let findings = app.node().health().findings;
            assert_eq!(findings.iter().any(|it| it.code == "step-in-doubt"), is_reported);
        });
    }
}

async fn book(saga: &Saga, lines: &[(u32, &str)]) -> Reply {
    for (index, item) in lines {
        saga.send(tell(item)).named(&("line", *index)).await?;
    }
    until_paid(saga).await
}

#[test]
fn a_command_that_moves_to_another_name_pauses_until_it_has_its_former_name() {
    let former = function!(|it, _, _| book(it, &[(0, "hotel"), (1, "car")]).await);
    let fixed = function!(|it, _, _| book(it, &[(2, "flight"), (0, "hotel"), (1, "car")]).await);
    for new in [
        function!(|it, _, _| book(it, &[(0, "flight"), (1, "hotel"), (2, "car")]).await),
        function!(|it, _, _| book(it, &[(0, "car"), (1, "flight")]).await),
        function!(|it, _, _| book(it, &[(2, "hotel"), (0, "flight"), (1, "car")]).await),
    ] {
        released(former, new, async |app| {
            app.assert_blocked(SagaState::Paused, "which now has another input").await;
            app.release(fixed).await;
            assert_eq!(app.answer().await, ok("paid"));
            assert_eq!(app.partner.calls(), ["hotel", "car", "flight"]);
        });
    }
}

#[test]
fn a_command_runs_again_if_its_recorded_step_is_unchanged_or_skipped() {
    let former = function!(|it, _, _| book(it, &[(0, "a"), (1, "b")]).await);
    let repeated = function!(|it, _, _| book(it, &[(0, "c"), (1, "b"), (2, "b")]).await);
    let moved = function!(|it, _, _| book(it, &[(0, "a"), (1, "c"), (2, "b")]).await);
    for (new, pauses) in [(repeated, false), (moved, true)] {
        released(former, new, async |app| {
            if pauses {
                app.assert_blocked(SagaState::Paused, "which now has another input").await;
                app.saga().accept().await.expect_err("one step cannot serve two names");
                app.saga().skip().await.expect("paused");
            }
            assert_eq!(app.answer().await, ok("paid"));
            assert_eq!(app.partner.calls(), ["a", "b", "b"]);
        });
    }
}

/// Books `items` in calls that are named by their index, and waits after the second.
async fn book_by_index(saga: &Saga, partner: &Partner, items: &[&str]) -> Reply {
    for (item, index) in items.iter().zip(0_u32..) {
        saga.run(&("line", index), || partner.call(item)).compensate(note(item)).await?;
        if index == 1 {
            until_paid(saga).await?;
        }
    }
    ok("booked")
}

#[test]
fn a_call_whose_compensation_moves_to_another_name_pauses() {
    let former = function!(|it, partner, _| book_by_index(it, partner, &["b", "c", "d"]).await);
    for new in [
        function!(|it, partner, _| book_by_index(it, partner, &["a", "b", "c", "d"]).await),
        function!(|it, partner, _| book_by_index(it, partner, &["d", "c", "b"]).await),
        function!(|it, partner, _| book_by_index(it, partner, &["c", "d"]).await),
    ] {
        released(former, new, async |app| {
            app.assert_blocked(SagaState::Paused, "has the compensation of the recorded step")
                .await;
            app.saga().accept().await.expect_err("one step cannot serve two names");
            app.release(former).await;
            assert_eq!(app.answer().await, ok("booked"));
            assert_eq!(app.partner.calls(), ["b", "c", "d"]);
        });
    }
}

#[test]
fn calls_go_on_if_their_compensations_only_change_or_their_move_is_skipped() {
    let former = function!(|it, partner, _| book_by_index(it, partner, &["b", "c"]).await);
    let changed = function!(|it, partner, _| book_by_index(it, partner, &["B", "C", "D"]).await);
    released(former, changed, async |app| {
        assert_eq!(app.answer().await, ok("booked"));
        assert_eq!(app.partner.calls(), ["b", "c", "D"]);
    });
    let moved = function!(|it, partner, _| book_by_index(it, partner, &["b", "a", "c"]).await);
    released(former, moved, async |app| {
        app.reach(SagaState::Paused).await;
        app.saga().skip().await.expect("paused");
        assert_eq!(app.answer().await, ok("booked"));
        assert_eq!(app.partner.calls(), ["b", "c", "c"]);
    });
}
