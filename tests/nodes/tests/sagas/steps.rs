//! How the steps of a saga run, fail and time out.

use catga::Limits;
use catga_host::Host;
use catga_tests::office::*;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

#[test]
fn n_steps_take_one_effect_more_and_the_key_finds_the_answer_for_good() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            saga.run("a", || partner.call("a")).compensate(tell("undo")).await?;
            saga.send(note("b")).await?;
            saga.send(tell("c")).await?;
            saga.sleep(SECOND).await;
            saga.send(note("d")).await
        });
        let mut app = TestApp::start(&host, function).await;
        let before = app.node().position().offset.0;
        assert_eq!(app.answer().await, ok("2"));
        app.pass(25 * HOUR).await;
        assert_eq!(app.node().position().offset.0 - before, 6);
        app.restart().await;
        assert_eq!(app.answer().await, ok("2"));
        assert_eq!([app.partner.calls(), app.notes().await], [["a", "c"], ["b", "d"]]);
        let other = app.node().send(Flow { number: 1 }).key("k").await;
        assert_eq!(code(&other), Some(FaultCode::PayloadMismatch));
        let status = app.reach(SagaState::Ended).await;
        let names: Vec<_> = status.steps.iter().map(|step| step.name.as_str()).collect();
        assert_eq!(names, ["a", "note", "tell", "sleep", "note"]);
    });
}

#[test]
fn calls_with_one_key_share_a_saga_and_other_callers_have_their_own() {
    run(1, async |host| {
        let app = TestApp::start(&host, function!(|saga, _, _| saga.send(note("a")).await)).await;
        assert_eq!(join(app.answer(), app.answer()).await, (ok("1"), ok("1")));
        let send = || app.node().send(Flow { number: 0 });
        assert_eq!(send().key("k").principal("a/nn").await, ok("2"));
        let status = app.saga().principal("a/nn").status().await.expect("it exists");
        assert_eq!(status.summary.principal.as_deref(), Some("a/nn"));
        let id = send().reported().await.report.expect("a report").message_id;
        assert_eq!(send().id(id).await, ok("3"));
    });
}

#[test]
fn a_crash_repeats_only_the_running_call_and_with_the_same_id() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            saga.run("a", || partner.call("a")).await?;
            let id = format!("slow {}", saga.id::<Uuid>("payment"));
            saga.run("b", || partner.call(&id)).await
        });
        let mut app = TestApp::start_with(&host, function, |node| node.saga_id_salt(0)).await;
        app.begin().await;
        app.restart().await;
        let id = app.answer().await.expect("a reply");
        assert_eq!(app.partner.calls(), ["a", &id, &id]);
        assert_eq!(
            id, "slow eecefd9b-daea-89cc-9cc3-fae067be7c15",
            "ids are the same in every release"
        );
    });
}

#[test]
fn a_shutdown_records_the_running_call_and_starts_no_other() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            saga.run("a", || partner.call("slow")).await?;
            saga.run("b", || partner.call("b")).await
        });
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        assert!(app.node().shutdown().await);
        assert_eq!(app.partner.calls(), ["slow"]);
        app.restart().await;
        assert_eq!(app.answer().await, ok("b"));
        assert_eq!(app.partner.calls(), ["slow", "b"]);
    });
}

#[test]
fn at_most_256_calls_run_at_once_also_beside_a_command() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let calls = (0..300_u32).map(|line| saga.run(&line, || partner.call("slow")));
            join(saga.send(note("slow")), join_all(calls)).await.0
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        assert_eq!(app.partner.calls().len(), 255);
        assert_eq!(app.answer().await, ok("1"));
        assert_eq!(app.partner.calls().len(), 300);
        assert!(host.now() < 12 * SECOND);
    });
}

#[test]
fn after_a_conflict_the_function_has_the_answer_that_counted() {
    run(1, async |host| {
        let app =
            TestApp::start(&host, function!(|saga, _, _| saga.send(note("slow")).await)).await;
        app.begin().await;
        app.publish("notes", "first").await;
        assert_eq!(app.answer().await, ok("2"));
        assert_eq!(app.notes().await, ["first", "slow"]);
    });
}

#[test]
fn a_failing_step_is_retried_then_named_and_then_paused() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            saga.send(note("a")).await?;
            saga.run("b", || partner.call("b")).await
        });
        let app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["a", "b"]);
        app.begin().await;
        app.pass(3 * MINUTE).await;
        app.assert_warns("a step that keeps failing: 1, such as flow/k").await;
        assert!(!host.tasks().contains(&"saga"), "it waits in the journal");
        app.assert_blocked(SagaState::Paused, "step `note` has failed").await;
        app.assert_warns("paused sagas: 1").await;
        assert!(
            app.node().metrics_text().contains(r#"catga_sagas{command="flow",state="paused"} 1"#)
        );
        app.partner.fail_only(&["b"]);
        app.saga().retry().await.expect("it is paused");
        app.assert_blocked(SagaState::Paused, "step `b` has failed").await;
        app.saga().skip().await.expect("it is paused");
        assert_eq!(code(&app.answer().await), Some(FaultCode::SagaFailed));
        app.pass(2 * SECOND).await;
        assert_eq!(app.node().health().degraded, [""; 0]);
    });
}

#[test]
fn an_attempt_that_hangs_is_dropped_and_repeated() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let call = || async {
                let reply = partner.call("a").await;
                if partner.calls().len() == 1 { std::future::pending().await } else { reply }
            };
            saga.run("a", call).await
        });
        assert_eq!(TestApp::start(&host, function).await.answer().await, ok("a"));
        assert_eq!(host.now().as_secs(), 300);
    });
}

#[test]
fn a_timer_ignores_the_wall_clock_and_loses_less_than_a_minute_by_a_crash() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.sleep(HOUR).await;
            ok("")
        });
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        host.step_wall(1000 * HOUR);
        app.pass(30 * MINUTE + 20 * SECOND).await;
        app.restart().await;
        assert_eq!(app.answer().await, ok(""));
        assert!((HOUR..HOUR + MINUTE).contains(&host.now()), "{:?}", host.now());
    });
}

#[test]
fn a_date_follows_the_wall_clock() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.sleep_until(Timestamp::from_millis(saga.began().as_millis() + 7_200_000)).await;
            Ok(saga.now().to_string())
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        host.step_wall(HOUR);
        assert!(app.answer().await.expect("a reply").starts_with("2026-01-01T02:00:00"));
        assert_eq!(host.now().as_secs(), 3600);
    });
}

#[test]
fn sagas_past_the_limit_wait_in_the_journal() {
    run(1, async |host| {
        let function = function!(|saga, _, _| saga.send(tell("slow")).await);
        let app = TestApp::start_with(&host, function, |builder| {
            let mut limits = Limits::default();
            limits.sagas_running = 2;
            builder.limits(limits)
        })
        .await;
        let all = (0..6).map(|number| app.node().send(Flow { number }).deadline(HOUR));
        assert_eq!(join_all(all).await, vec![ok("slow"); 6]);
        assert_eq!(host.now().as_secs(), 15);
    });
}

#[test]
fn the_time_of_a_running_step_survives_a_crash() {
    run(1, async |host| {
        let function =
            function!(|saga, _, _| saga.run("a", std::future::pending).within(HOUR).await);
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        app.pass(55 * MINUTE).await;
        app.restart().await;
        assert_eq!(code(&app.answer().await), Some(FaultCode::SagaFailed));
        assert!(host.now() < HOUR + MINUTE);
    });
}

#[test]
fn results_wait_in_the_journal_while_the_function_awaits_another_step() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let steps = ["a", "b", "slow"].map(|text| saga.send(tell(text)).within(MINUTE));
            let (mut steps, mut all) = (FuturesUnordered::from_iter(steps), String::new());
            while let Some(result) = steps.next().await {
                all += &result?;
                saga.sleep(10 * MINUTE).await;
            }
            Ok(all)
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(app.answer().await, ok("abslow"));
        assert_eq!(app.partner.calls(), ["a", "b", "slow"]);
    });
}

#[test]
fn within_outlasts_the_retry_period() {
    run(1, async |host| {
        let function =
            function!(|saga, _, _| saga.send(tell("a")).within(HOUR).await.or(ok("later")));
        let app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["a"]);
        assert_eq!(app.answer().await, ok("later"));
    });
}

#[test]
fn a_released_caller_does_not_wait_and_still_gets_a_recorded_answer() {
    run(1, async |host| {
        let app =
            TestApp::start(&host, function!(|saga, _, _| saga.send(tell("slow")).await)).await;
        let release = async {
            app.pass(SECOND).await;
            app.node().sagas().release_callers();
        };
        assert_eq!(code(&join(app.answer(), release).await.0), Some(FaultCode::SagaRunning));
        app.reach(SagaState::Ended).await;
        assert_eq!(app.answer().await, ok("slow"));
    });
}

#[test]
fn the_worker_goes_on_with_the_function_that_a_caller_on_the_leader_has_started() {
    static STARTS: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let starts = STARTS.fetch_add(1, std::sync::atomic::Ordering::Relaxed) + 1;
            saga.run("a", || partner.call("a")).await?;
            Ok(starts.to_string())
        });
        let app = TestApp::start(&host, function).await;
        // Until the node owns the agenda.
        app.pass(SECOND).await;
        assert_eq!(app.answer().await, ok("1"));
    });
}

#[test]
fn the_empty_principal_has_its_own_keys_and_finds_a_saga_under_its_former_id() {
    run(1, async |host| {
        let function = function!(|saga, _, _| ok(&saga.id::<Uuid>("id").to_string()));
        let app = TestApp::start(&host, function).await;
        let call = |key: &'static str| app.node().send(Flow { number: 0 }).key(key);
        assert_ne!(call("k").principal("").await, call("k").await);
        let answer = async |saga: catga::admin::SagaHandle<'_>| {
            saga.status().await.expect("it exists").answer
        };
        assert_ne!(answer(app.saga().principal("")).await, answer(app.saga()).await);
        // A saga that a send begins has the former id, which lacks the empty part.
        app.partner.set_transaction(|tx| {
            tx.send(Flow { number: 0 }).after(SECOND);
            ok("")
        });
        app.node().send(Transact {}).principal("").await.expect("sent");
        let key = app.node().sends().list("", 1).await.expect("listed").items.remove(0).name;
        app.pass(2 * SECOND).await;
        let call = || app.node().send(Flow { number: 0 }).key(key.as_str());
        assert_eq!(call().principal("").await, call().await);
        app.node().saga::<Flow>(&key).principal("").status().await.expect("it exists");
    });
}
