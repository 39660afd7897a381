//! A new release continues the open sagas of the former one.

mod matching;
mod moved_waits;
mod past_schemas;
mod renames;
mod stranded;

use std::cell::RefCell;

use catga_host::{Host, Open};
use catga_tests::office::*;

/// Begins a saga that has done `a` and `b`, and sleeps.
async fn asleep(host: &std::sync::Arc<catga_testkit::VirtualHost>) -> TestApp {
    let function = function!(|saga, partner, _| {
        saga.run("a", || partner.call("a")).compensate(note("undo a")).await?;
        saga.send(note("b")).await?;
        saga.sleep(10 * MINUTE).await;
        ok("old")
    });
    let app = TestApp::start(host, function).await;
    app.begin().await;
    app
}

#[test]
fn steps_may_be_added_reordered_and_named_and_a_recorded_timer_stands() {
    run(1, async |host| {
        let mut app = asleep(&host).await;
        let function = function!(|saga, partner, _| {
            saga.run("new", || partner.call("new")).added().await?;
            let b = saga.send(note("b")).named("b").await?;
            saga.sleep(1000 * HOUR).await;
            Ok(b + &saga.run("a", || partner.call("changed")).await?)
        });
        app.release(function).await;
        assert_eq!(app.node().health().degraded, [""; 0]);
        assert_eq!(app.answer().await, ok("1a"));
        assert_eq!(app.partner.calls(), ["a", "new"]);
    });
}

#[test]
fn a_removed_step_is_still_compensated() {
    run(1, async |host| {
        let mut app = asleep(&host).await;
        app.release(function!(|_, _, _| REFUSED)).await;
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["b", "undo a"]);
    });
}

#[test]
fn a_changed_input_is_found_by_the_rehearsal_and_can_be_accepted() {
    run(1, async |host| {
        let mut app = asleep(&host).await;
        let why = r#"`note` is recorded with {"text":"b"}, but the function now requests it with {"text":"B"}"#;
        app.power_cut().await;
        app.function = function!(|saga, _, _| saga.send(note("B")).await);
        let rehearsal =
            Box::pin(app.builder().backend(app.backend()).rehearse()).await.expect("opened");
        assert!(rehearsal.failed == 1 && rehearsal.findings[0].contains(why), "{rehearsal:?}");
        app.release(app.function).await;
        app.assert_warns(why).await;
        app.assert_blocked(SagaState::Paused, why).await;
        app.saga().accept().await.expect("paused");
        assert_eq!(app.answer().await, ok("1"));
        app.pass(2 * MINUTE).await;
        assert_eq!(app.node().health().degraded, [""; 0]);
    });
}

#[test]
fn a_changed_input_runs_as_another_step_after_a_skip() {
    run(1, async |host| {
        let mut app = asleep(&host).await;
        let function = function!(|saga, _, _| {
            saga.send(note("first")).await?;
            saga.send(note("b")).await
        });
        app.release(function).await;
        app.reach(SagaState::Paused).await;
        app.saga().skip().await.expect("paused");
        assert_eq!(app.answer().await, ok("1"));
        assert_eq!(app.notes().await, ["b", "first"]);
    });
}

#[test]
fn a_result_of_another_type_pauses_and_a_cancel_needs_no_function() {
    run(1, async |host| {
        let mut app = asleep(&host).await;
        let function =
            function!(|saga, _, _| saga.run("a", || async { Ok(7) }).await.map(|n| n.to_string()));
        app.release(function).await;
        app.assert_blocked(SagaState::Paused, "cannot decode the recorded result of `a`").await;
        app.saga().cancel("obsolete").await.expect("open");
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["b", "undo a"]);
    });
}

#[test]
fn the_jobs_of_a_restored_backup_are_held_until_they_are_resumed() {
    run(1, async |host| {
        let mut app = asleep(&host).await;
        app.configure = |builder| builder.schedule("hourly", "@hourly", || tell("hourly"));
        app.dir = Some("/data");
        app.function = function!(|saga, _, _| {
            saga.send(note("b")).await?;
            saga.sleep(5 * SECOND).await;
            ok("old")
        });
        app.restart().await;
        app.begin().await;
        app.transact(|tx| _ = tx.send(note("sent")).after(5 * SECOND)).await.expect("sent");
        app.node().backup("/backups").await.expect("a backup");
        app.power_cut().await;
        app.dir = Some("/restored");
        let (machine, latest) = (host.clone() as _, catga::tools::Which::Latest);
        catga::tools::restore_on(&machine, "/backups", latest, "/restored", "node1")
            .await
            .expect("restored");
        host.step_wall(HOUR);
        app.restart().await;
        app.pass(10 * SECOND).await;
        app.assert_blocked(SagaState::Waiting, "held after a restore").await;
        app.assert_warns("the journal was restored from a backup").await;
        assert_eq!([app.partner.calls(), app.notes().await], [["a"], ["b"]]);
        app.node().resume_restored().await.expect("resumed");
        assert_eq!(app.answer().await, ok("old"));
        app.pass(2 * SECOND).await;
        assert_eq!([app.partner.calls(), app.notes().await], [["a", "hourly"], ["b", "sent"]]);
        assert_eq!(app.node().health().degraded, [""; 0]);
    });
}

#[test]
fn keep_covers_a_step_that_a_release_adds_before_it() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            if !partner.calls().is_empty() {
                saga.send(note("new")).compensate(note("undo")).await?;
            }
            saga.keep();
            saga.sleep(MINUTE).await;
            REFUSED
        });
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        app.partner.call("with the new step").await.expect("called");
        app.release(function).await;
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["new"]);
    });
}

#[test]
fn a_renamed_step_pauses_until_it_is_accepted() {
    run(1, async |host| {
        let mut app = asleep(&host).await;
        let function = function!(|saga, partner, _| {
            saga.run("renamed", || partner.call("never")).compensate(note("undo a")).await
        });
        app.release(function).await;
        app.assert_blocked(SagaState::Paused, "compensation as the recorded step `a`").await;
        app.saga().accept().await.expect("paused");
        assert_eq!(app.answer().await, ok("a"));
    });
}

/// As after a restore, the same work runs in two journals with one salt.
#[test]
fn sagas_that_schedules_steps_and_parents_begin_have_the_same_ids_in_each_journal() {
    let function = function!(|saga, _, number| {
        for _ in 0..2 * u8::from(number == 0) {
            saga.send(Transact {}).await?;
            saga.send(Flow { number: 1 }).await?;
        }
        saga.send(tell(&saga.id::<Uuid>("fee").to_string())).await
    });
    let [first, second] = [1, 2].map(|seed| {
        run(seed, async |host| {
            let hourly = |node: catga::Builder| {
                node.saga_id_salt(7).schedule("fee", "@hourly", || Flow { number: 0 })
            };
            let app = TestApp::start_with(&host, function, hourly).await;
            join_all((0..seed).map(|_| app.publish("other", "message ids"))).await;
            app.partner.set_transaction(|tx| {
                tx.send(Flow { number: 1 });
                ok("")
            });
            app.pass(150 * MINUTE).await;
            std::collections::BTreeSet::from_iter(app.partner.calls())
        })
    });
    assert_eq!((first.len(), &first), (10, &second));
}

#[test]
fn the_rehearsal_lists_the_sagas_that_would_pause_for_a_step_or_an_id() {
    /// Calls the partner with an id, and sleeps.
    async fn pay(saga: &Saga, partner: &Partner, step: &str, id: &str) -> Reply {
        let id = saga.id::<Uuid>(id).to_string();
        saga.run(step, || partner.call(&id)).await?;
        saga.sleep(10 * MINUTE).await;
        ok("")
    }
    run(1, async |host| {
        let mut app =
            TestApp::start(&host, function!(|saga, it, _| pay(saga, it, "a", "x").await)).await;
        app.begin().await;
        let with_another_id = function!(|saga, it, _| {
            saga.id::<Uuid>("added");
            pay(saga, it, "a", "x").await
        });
        let without_step = function!(|saga, _, _| {
            saga.sleep(10 * MINUTE).await;
            saga.send(note("later")).await
        });
        let with_removed_step = function!(|saga, _, _| {
            saga.removed("a");
            saga.sleep(10 * MINUTE).await;
            saga.send(note("later")).await
        });
        let behind_added_step = function!(|saga, it, _| {
            saga.send(note("first")).added().await?;
            pay(saga, it, "b", "x").await
        });
        let reordered = function!(|saga, it, _| {
            saga.sleep(10 * MINUTE).added().await;
            saga.run("a", || it.call("a")).await
        });
        for (function, fails, expected) in [
            (reordered, false, Some("has not reached the recorded step `a`")),
            (with_another_id, false, None),
            (with_removed_step, false, None),
            (without_step, true, Some("write `saga.removed(\"a\")`")),
            (behind_added_step, false, Some("has not reached the recorded step `a`")),
            (
                function!(|saga, it, _| pay(saga, it, "b", "x").await),
                true,
                Some("new step `b` and has not asked for the recorded step `a`"),
            ),
            (
                function!(|saga, it, _| pay(saga, it, "a", "y").await),
                true,
                Some("new name `y` and omits a name recorded at step `a`"),
            ),
        ] {
            app.power_cut().await;
            app.function = function;
            let rehearsal = Box::pin(app.builder().backend(app.backend()).rehearse());
            let catga::status::Rehearsal { findings, warnings, .. } =
                rehearsal.await.expect("opened");
            assert_eq!(findings.len(), usize::from(fails), "{findings:?}");
            let all = [findings, warnings].concat();
            assert_eq!(all.len(), expected.iter().len(), "{all:?}");
            assert!(expected.is_none_or(|text| all[0].contains(text)), "{all:?}");
        }
    });
}

#[test]
fn a_release_that_does_not_match_the_recorded_steps_keeps_nothing() {
    async fn mismatch(saga: &Saga, partner: &Partner) -> Reply {
        saga.run("a", || partner.call("a")).compensate(note("undo a")).await?;
        saga.keep();
        saga.send(note("B")).await
    }
    let after_a_new_step = function!(|saga, partner, _| {
        saga.run("new", || partner.call("new")).added().await?;
        mismatch(saga, partner).await
    });
    for function in [function!(|saga, partner, _| mismatch(saga, partner).await), after_a_new_step]
    {
        run(1, async |host| {
            let mut app = asleep(&host).await;
            app.release(function).await;
            app.reach(SagaState::Paused).await;
            app.saga().cancel("obsolete").await.expect("open");
            app.reach(SagaState::Ended).await;
            assert_eq!(app.notes().await, ["b", "undo a"]);
        });
    }
}

#[test]
fn a_saga_whose_rehearsal_ends_the_process_at_each_start_is_left_out() {
    thread_local! {
        /// What a crash during the first replay of a start would have left in the file of attempts.
        static LEFT: RefCell<Option<Vec<u8>>> = const { RefCell::new(None) };
    }
    let function = function!(|saga, partner, _| {
        if let Ok(file) = partner.host.files().open("/data/attempts".as_ref(), Open::Write) {
            let mut bytes = vec![0; file.len().expect("a length") as usize];
            file.read_at(&mut bytes, 0).expect("readable");
            LEFT.set(LEFT.take().or(Some(bytes)));
        }
        Ok(saga.next::<Noted>("in").await?.text)
    });
    run(1, async |host| {
        let mut app = TestApp::start(&host, function).await;
        app.dir = Some("/data");
        app.restart().await;
        app.begin().await;
        let mut starts = 0;
        while let Some(left) = LEFT.take() {
            let file = host.files().open("/data/attempts".as_ref(), Open::Write).expect("a file");
            file.write_at(&left, 0).expect("written");
            file.sync().await.expect("synced");
            host.files().sync_dir("/data".as_ref()).await.expect("synced");
            app.restart().await;
            app.pass(SECOND).await;
            starts += 1;
            assert!(starts < 10, "each start replays the saga");
        }
        app.pass(2 * MINUTE).await;
        app.assert_warns("the process has ended during").await;
        assert_eq!(LEFT.take(), None);
    });
}
