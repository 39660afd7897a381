use catga::admin::Pausable;
use catga::{Builder, Context, Missed, Schedule};
use catga_tests::office::*;

const NO_SAGA: Function = function!(|_, _, _| REFUSED);

fn hourly(builder: Builder, missed: Missed) -> Builder {
    let schedule = Schedule::new("hourly", "0 * * * *", |at| note(&at.to_string()[11..13]));
    builder.schedule_with(schedule.missed(missed))
}

/// The hours that run up to 05:30 if the node is down from 01:30 to 04:30.
fn hours_around_an_outage(configure: fn(Builder) -> Builder) -> Vec<String> {
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, NO_SAGA, configure).await;
        app.pass(90 * MINUTE).await;
        app.power_cut().await;
        app.pass(3 * HOUR).await;
        app.restart().await;
        app.pass(HOUR).await;
        app.notes().await
    })
}

#[test]
fn missed_occurrences_run_as_the_schedule_says() {
    assert_eq!(hours_around_an_outage(|node| hourly(node, Missed::One)), ["01", "04", "05"]);
    assert_eq!(hours_around_an_outage(|node| hourly(node, Missed::None)), ["01", "05"]);
    assert_eq!(
        hours_around_an_outage(|node| hourly(node, Missed::All)),
        ["01", "02", "03", "04", "05"]
    );
}

#[test]
fn a_long_backlog_runs_whole_and_in_order() {
    for missed in [Missed::All, Missed::One] {
        run(1, async move |host| {
            let app = TestApp::start(&host, NO_SAGA).await;
            let schedule = Schedule::new("hourly", "0 * * * *", |at| note(&at.to_string()));
            let node = app.builder().schedule_with(schedule.missed(missed)).start().await;
            let node = node.expect("it starts");
            app.pass(SECOND).await;
            // `Missed::One` keeps the occurrences of a pause of the command's jobs too.
            node.pauses().pause(Pausable::Sends, "note", "ann", "a test").await.expect("paused");
            host.step_wall(120 * HOUR);
            app.pass(2 * MINUTE).await;
            node.pauses().resume(Pausable::Sends, "note").await.expect("resumed");
            app.pass(2 * MINUTE).await;
            let notes = notes(&node).await;
            assert_eq!((notes.len(), notes.is_sorted()), (120, true), "{missed:?}");
        });
    }
}

#[test]
fn a_late_occurrence_finds_its_time_in_its_context() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let occurrence = Context::current().occurrence().map(|at| at.to_string());
            saga.send(note(&occurrence.unwrap_or_default())).await
        });
        let flow = |node: Builder| node.schedule("flow", "0 * * * *", || Flow { number: 0 });
        let app = TestApp::start_with(&host, function, flow).await;
        app.pass(SECOND).await;
        host.step_wall(90 * MINUTE);
        app.pass(2 * MINUTE).await;
        assert_eq!(app.notes().await, ["2026-01-01T01:00:00.000Z"]);
    });
}

#[test]
fn a_clock_that_is_set_back_repeats_nothing_and_a_wrong_year_blocks_nothing() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, NO_SAGA, |node| hourly(node, Missed::One)).await;
        app.pass(70 * MINUTE).await;
        host.step_wall_back(20 * MINUTE);
        app.pass(20 * MINUTE).await;
        assert_eq!(app.notes().await, ["01"]);
        host.step_wall(80_000 * HOUR);
        app.pass(2 * MINUTE).await;
        host.step_wall_back(80_000 * HOUR);
        app.pass(HOUR).await;
        assert_eq!(app.notes().await, ["01", "09", "02"]);
    });
}

#[test]
fn occurrences_never_overlap() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.send(note("begin")).await?;
            saga.sleep(150 * SECOND).await;
            saga.send(note("end")).await
        });
        let app = TestApp::start_with(&host, function, |node| {
            node.schedule("flow", "* * * * *", || Flow { number: 0 })
        })
        .await;
        app.pass(5 * MINUTE).await;
        assert_eq!(app.notes().await, ["begin", "end", "begin"]);
    });
}

#[test]
fn a_schedule_that_a_release_has_dropped_is_named_until_it_is_removed() {
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, NO_SAGA, |node| hourly(node, Missed::One)).await;
        app.pass(SECOND).await;
        assert!(app.node().remove_schedule("hourly").await.is_err());
        app.configure = |builder| builder;
        app.restart().await;
        app.assert_warns("such as hourly: 0 * * * * UTC").await;
        app.node().remove_schedule("hourly").await.expect("removed");
        assert_eq!(app.node().schedules().await, Ok(Vec::new()));
    });
}

#[test]
fn invalid_schedules_are_reported_at_the_start() {
    run(1, async |host| {
        let builder = TestApp::start(&host, NO_SAGA).await.builder();
        let builder = hourly(hourly(builder, Missed::One), Missed::One);
        let error = builder
            .schedule("never", "0 0 30 2 *", || note(""))
            .start()
            .await
            .expect_err("invalid")
            .to_string();
        assert!(
            error.contains("another schedule has this name") && error.contains("never due"),
            "{error}"
        );
        let error =
            hourly(Catga::builder(), Missed::One).start().await.expect_err("invalid").to_string();
        assert!(error.contains("handles the command `note`"), "{error}");
    });
}

#[test]
fn an_overdue_schedule_is_named_and_waits_also_after_its_command_has_changed() {
    run(1, async |host| {
        let function = function!(|saga, _, _| Ok(saga.next::<Noted>("in").await?.text));
        let former = |node: Builder| node.schedule("hourly", "0 * * * *", || Flow { number: 0 });
        let mut app = TestApp::start_with(&host, function, former).await;
        app.pass(90 * MINUTE).await;
        app.configure = |node| hourly(node, Missed::One);
        app.restart().await;
        app.pass(HOUR).await;
        app.assert_warns("schedule hourly is due since 2026-01-01T02:00").await;
        assert_eq!(app.notes().await, [""; 0]);
        app.publish("in", "end").await;
        app.pass(SECOND).await;
        assert_eq!(app.notes().await, ["02"]);
        assert_eq!(app.node().health().degraded, [""; 0]);
    });
}

#[test]
fn a_time_in_a_gap_that_ends_on_the_next_day_runs_at_its_end() {
    run(1, async |host| {
        // In Nuuk, this Saturday ends at 23:00.
        host.set_wall("2026-03-28T22:00Z".parse().expect("a time"));
        let app = TestApp::start_with(&host, NO_SAGA, |node| {
            let cron = "30 23 * * SAT America/Nuuk";
            node.schedule_with(Schedule::new("weekly", cron, |at| note(&at.to_string()[5..16])))
        })
        .await;
        app.pass(5 * HOUR).await;
        assert_eq!(app.notes().await, ["03-29T01:00"]);
    });
}

#[test]
fn occurrences_that_were_missed_before_an_edit_still_run() {
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, NO_SAGA, |node| hourly(node, Missed::All)).await;
        app.pass(30 * MINUTE).await;
        app.power_cut().await;
        app.pass(2 * HOUR).await;
        app.configure = |node| {
            let schedule =
                Schedule::new("hourly", "45 * * * *", |at| note(&at.to_string()[11..16]));
            node.schedule_with(schedule.missed(Missed::All))
        };
        app.restart().await;
        app.pass(HOUR).await;
        assert_eq!(app.notes().await, ["01:00", "02:00", "02:45"]);
    });
}

#[test]
fn an_occurrence_without_a_command_is_a_finding_and_waits_for_a_release() {
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, NO_SAGA, |node| {
            let schedule =
                Schedule::new("hourly", "0 * * * *", |at| match &at.to_string()[11..13] {
                    "01" | "02" => note(&"a".repeat(100)),
                    hour => note(hour),
                });
            let mut limits = catga::Limits::default();
            limits.command_bytes = 50;
            node.schedule_with(schedule.missed(Missed::All)).limits(limits)
        })
        .await;
        app.pass(61 * MINUTE).await;
        app.assert_warns("`limits.command_bytes`").await;
        app.pass(2 * HOUR).await;
        app.assert_warns("`limits.command_bytes`").await;
        app.configure = |node| hourly(node, Missed::All);
        app.restart().await;
        app.pass(SECOND).await;
        assert_eq!(app.notes().await, ["01", "02", "03"]);
        assert_eq!(app.node().health().degraded, [""; 0]);
    });
}

#[test]
fn the_expressions_of_other_schedulers_mean_the_same() {
    let expected = [
        ("10/25 * * * *", ["01-01T00:10", "01-01T00:35", "01-01T01:10"]),
        ("0 23-1 * * *", ["01-01T01:00", "01-01T23:00", "01-02T00:00"]),
        ("0 21-2/2 * * *", ["01-01T01:00", "01-01T21:00", "01-01T23:00"]),
        ("0 9 * * sat-MON", ["01-03T09:00", "01-04T09:00", "01-05T09:00"]),
        ("0 0 9 ? * TUE/2", ["01-01T09:00", "01-03T09:00", "01-06T09:00"]),
        ("0 0 2 DEC-FEB *", ["01-02T00:00", "02-02T00:00", "12-02T00:00"]),
        ("0 0 L-2 * *", ["01-29T00:00", "02-26T00:00", "03-29T00:00"]),
    ];
    for (cron, times) in expected {
        run(1, async move |host| {
            let app = TestApp::start(&host, NO_SAGA).await;
            let schedule = Schedule::new("dialect", cron, |at| note(&at.to_string()[5..16]));
            let builder = app.builder().schedule_with(schedule.missed(Missed::All));
            let node = builder.start().await.expect(cron);
            app.pass(SECOND).await;
            for _ in times {
                host.set_wall(node.schedules().await.expect("listed")[0].next.expect("known"));
                app.pass(MINUTE + SECOND).await;
            }
            assert_eq!(notes(&node).await, times, "{cron}");
        });
    }
}
