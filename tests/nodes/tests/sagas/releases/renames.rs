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
fn an_inserted_step_pauses_until_it_is_marked_or_skipped() {
    let former = function!(|it, partner, _| call(it, partner, &["a", "b"]).await);
    let unmarked = function!(|it, partner, _| call(it, partner, &["new", "a", "b"]).await);
    let marked = function!(|it, partner, _| {
        it.run("new", || partner.call("new")).added().await?;
        call(it, partner, &["a", "b"]).await
    });
    for is_marked in [true, false] {
        released(former, unmarked, async |app| {
            app.assert_blocked(SagaState::Paused, "write `.added()` on an added step").await;
            assert_eq!(app.partner.calls(), ["a", "b"]);
            if is_marked {
                app.release(marked).await;
            } else {
                app.saga().skip().await.expect("paused");
            }
            assert_eq!(app.answer().await, ok("paid"));
            assert_eq!(app.partner.calls(), ["a", "b", "new"]);
        });
    }
}

#[test]
fn a_renamed_step_behind_an_added_one_pauses_and_runs_after_a_skip() {
    let former = function!(|it, partner, _| call(it, partner, &["a", "b"]).await);
    let new = function!(|it, partner, _| {
        it.run("added", || partner.call("added")).added().await?;
        call(it, partner, &["a", "c"]).await
    });
    released(former, new, async |app| {
        let why = "new step `c` and has not asked for the recorded step `b`";
        app.assert_blocked(SagaState::Paused, why).await;
        app.saga().skip().await.expect("paused");
        assert_eq!(app.answer().await, ok("paid"));
        assert_eq!(app.partner.calls(), ["a", "b", "added", "c"]);
    });
}

#[test]
fn an_open_step_that_is_renamed_pauses_and_so_does_the_downgrade() {
    async fn priced(saga: &Saga, partner: &Partner, name: &str) -> Reply {
        let price = saga.run(name, || partner.call(name)).await?;
        until_paid(saga).await.map(|_| price)
    }
    let quote = function!(|it, partner, _| priced(it, partner, "quote").await);
    let price = function!(|it, partner, _| priced(it, partner, "price").await);
    run(1, async |host| {
        let mut app = TestApp::start(&host, quote).await;
        app.partner.fail_only(&["quote"]);
        app.begin().await;
        app.release(price).await;
        app.assert_blocked(SagaState::Paused, "has not asked for the recorded step `quote`").await;
        app.saga().accept().await.expect("paused");
        app.pass(MINUTE).await;

        app.release(quote).await;
        app.publish("paid", "paid").await;
        app.assert_blocked(SagaState::Paused, "has not asked for the recorded step `price`").await;
        app.saga().accept().await.expect("paused");
        assert_eq!(app.answer().await, ok("price"));
    });
}

#[test]
fn a_step_after_a_missing_one_pauses_until_that_is_declared_as_removed() {
    async fn without_b(saga: &Saga, partner: &Partner) -> Reply {
        call(saga, partner, &["a"]).await?;
        saga.run("c", || partner.call("c")).await?;
        saga.run("d", || partner.call("d")).await
    }
    let former = function!(|it, partner, _| {
        it.run("a", || partner.call("a")).await?;
        it.run(&("b", 1_u32), || partner.call("b")).await?;
        until_paid(it).await
    });
    let unmarked = function!(|it, partner, _| without_b(it, partner).await);
    let marked = function!(|it, partner, _| {
        it.removed("b");
        without_b(it, partner).await
    });
    let as_advised = function!(|it, partner, _| {
        it.removed("b/1");
        without_b(it, partner).await
    });
    for mended in [Some(marked), Some(as_advised), None] {
        released(former, unmarked, async |app| {
            app.assert_blocked(SagaState::Paused, "`saga.removed(\"b/1\")`").await;
            match mended {
                Some(mended) => app.release(mended).await,
                None => app.saga().skip().await.expect("paused"),
            }
            assert_eq!(app.answer().await, ok("d"));
            assert_eq!(app.partner.calls(), ["a", "b", "c", "d"]);
        });
    }
}

#[test]
fn a_renamed_step_is_not_taken_for_a_new_one_beside_it() {
    let former = function!(|it, partner, _| call(it, partner, &["a"]).await);
    let new = function!(|it, partner, _| {
        join(it.send(note("beside")), call(it, partner, &["b"])).await.1
    });
    released(former, new, async |app| {
        app.assert_blocked(SagaState::Paused, "new step `b` and has not asked").await;
        app.saga().accept().await.expect("paused");
        assert_eq!(app.answer().await, ok("paid"));
        assert_eq!([app.partner.calls(), app.notes().await], [["a"], ["beside"]]);
    });
}

#[test]
fn a_renamed_wait_that_has_its_event_pauses() {
    async fn wait(saga: &Saga, name: &str) -> Reply {
        let text = saga.next::<Noted>("in").named(name).await?.text;
        until_paid(saga).await.map(|_| text)
    }
    run(1, async |host| {
        let mut app = TestApp::start(&host, function!(|it, _, _| wait(it, "old").await)).await;
        app.begin().await;
        app.publish("in", "a").await;
        app.pass(SECOND).await;
        app.release(function!(|it, _, _| wait(it, "new").await)).await;
        app.publish("paid", "paid").await;
        app.assert_blocked(SagaState::Paused, "has not asked for the recorded step `old`").await;
        app.saga().accept().await.expect("paused");
        assert_eq!(app.answer().await, ok("a"));
    });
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
fn a_refund_does_not_get_another_id_than_its_charge() {
    async fn pay(saga: &Saga, partner: &Partner, name: &str) -> Reply {
        let id = saga.id::<Uuid>(name).to_string();
        saga.run("charge", || partner.call(&id)).await?;
        until_paid(saga).await?;
        saga.run("refund", || partner.call(&id)).await
    }
    let former = function!(|it, partner, _| pay(it, partner, "x").await);
    released(former, function!(|it, partner, _| pay(it, partner, "y").await), async |app| {
        app.assert_blocked(SagaState::Paused, "restore the call with the former name").await;
        app.release(former).await;
        let id = app.answer().await.expect("it is refunded");
        assert_eq!(app.partner.calls(), [id.as_str(); 2]);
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
fn a_renamed_step_pauses_also_if_it_has_moved_or_has_another_result_type() {
    let former = function!(|it, partner, _| call(it, partner, &["a", "b"]).await);
    let moved = function!(|it, partner, _| call(it, partner, &["b", "c"]).await);
    let retyped = function!(|it, partner, _| {
        it.run("c", || async { partner.call("a").await.map(|text| text.len()) }).await?;
        call(it, partner, &["b"]).await
    });
    for new in [moved, retyped] {
        released(former, new, async |app| {
            app.assert_blocked(SagaState::Paused, "has not asked for the recorded step `a`").await;
            assert_eq!(app.partner.calls(), ["a", "b"]);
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
    let fixed = function!(|it, _, _| {
        it.send(tell("flight")).named(&("line", 2_u32)).added().await?;
        book(it, &[(0, "hotel"), (1, "car")]).await
    });
    let shifted = "which now has another input";
    for (new, why) in [
        (function!(|it, _, _| book(it, &[(0, "flight"), (1, "hotel"), (2, "car")]).await), shifted),
        (function!(|it, _, _| book(it, &[(0, "car"), (1, "flight")]).await), shifted),
        (
            function!(|it, _, _| book(it, &[(2, "hotel"), (0, "flight"), (1, "car")]).await),
            "has not asked for the recorded step `line/0`",
        ),
    ] {
        released(former, new, async |app| {
            app.assert_blocked(SagaState::Paused, why).await;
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
