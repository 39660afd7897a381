//! Work that never succeeds is a finding, even if each of its items fails only a few times.

use catga_tests::office::*;

#[test]
fn a_failing_send_that_is_replaced_is_a_finding_until_one_succeeds() {
    run(1, async |host| {
        let app = TestApp::start(&host, function!(|_, _, _| REFUSED)).await;
        app.partner.fail_only(&["down", "slow down"]);
        // The slow ones are replaced during each attempt.
        for text in ["down", "up", "slow down", "slow up"] {
            for _ in 0..30 {
                app.transact(|tx| _ = tx.send(tell(text)).named("stock")).await.expect("sent");
                app.pass(3 * SECOND).await;
            }
            assert_eq!(app.finds("work-failing"), text.ends_with("down"), "{text}");
        }
    });
}

const TRY_BRIEFLY: Function = function!(|saga, partner, number| {
    let text = ["down", "slow", "up"][number as usize / 100];
    let _ = saga.run(&("ask", number), || partner.call(text)).within(2 * SECOND).await;
    saga.run("fall back", || partner.call("other")).await
});

async fn begin_each(app: &TestApp, numbers: impl Iterator<Item = u64>) {
    for number in numbers {
        assert_eq!(app.node().send(Flow { number }).await, ok("other"));
        app.pass(5 * SECOND).await;
    }
}

#[test]
fn a_step_that_never_succeeds_within_its_time_is_a_finding() {
    run(1, async |host| {
        let app = TestApp::start(&host, TRY_BRIEFLY).await;
        app.partner.fail_only(&["down"]);
        begin_each(&app, 0..15).await;
        app.assert_warns("step `ask` of saga `flow` has not succeeded").await;
        begin_each(&app, 200..201).await;
        assert!(!app.finds("work-failing"));
        begin_each(&app, 100..115).await;
        assert!(app.finds("work-failing"));
        app.pass(20 * MINUTE).await;
        assert!(!app.finds("work-failing"));
    });
}

#[test]
fn many_failures_in_a_short_outage_are_no_finding() {
    run(1, async |host| {
        let app = TestApp::start(&host, TRY_BRIEFLY).await;
        app.partner.fail_only(&["down"]);
        join_all((0..20).map(|number| app.node().send(Flow { number }).deadline(MINUTE))).await;
        app.pass(2 * MINUTE).await;
        assert_eq!(app.node().health().degraded, [""; 0]);
    });
}

#[test]
fn successes_under_other_names_hide_no_failing_send() {
    run(1, async |host| {
        let app = TestApp::start(&host, TRY_BRIEFLY).await;
        for (failing, count) in [(&["ann", "bob"][..], 1), (&[], 0)] {
            app.partner.fail_only(failing);
            for name in ["ann", "bob", "cy"].repeat(30) {
                app.transact(move |tx| _ = tx.send(tell(name)).named(name)).await.expect("sent");
                app.pass(SECOND).await;
            }
            let found = app.node().health().degraded;
            assert_eq!(found.len(), count, "{found:?}");
            assert!(found.iter().all(|it| it.contains("send `tell` named `ann`")), "{found:?}");
        }
    });
}

#[test]
fn the_deadline_of_a_sent_saga_is_a_finding_only_if_it_ends_failures() {
    let function = function!(|saga, partner, number| {
        if number < 10 {
            saga.deadline(20 * SECOND);
        }
        match number % 10 {
            0 => saga.run("ask", || partner.call("down")).await,
            1 => {
                let _ = saga.send(tell("down")).within(SECOND).await;
                saga.sleep(HOUR).await;
                REFUSED
            }
            6 => panic!("a bug"),
            // A child without a deadline.
            kind => saga.send(Flow { number: 10 + kind - 2 }).await,
        }
    });
    for number in 0..7 {
        run(1, async |host| {
            let app = TestApp::start(&host, function).await;
            app.partner.fail_only(&["down"]);
            app.transact(move |tx| _ = tx.send(Flow { number })).await.expect("sent");
            app.pass(MINUTE).await;
            assert_eq!(app.finds("sent-saga-failed"), number % 2 == 0, "{number}");
        });
    }
}
