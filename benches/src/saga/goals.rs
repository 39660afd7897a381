//! The requirements for the results.

use harness::{Figures, Goal, Report};

use super::{CLIENTS, DELETED, HTTP, SCHEDULES, SLEEP, TIMER_BUSY, TIMER_IDLE};

type Figure = fn(&Figures) -> Option<f64>;

pub(super) fn goals(report: &Report) -> Vec<Goal> {
    let mut goals = Vec::new();
    for clients in CLIENTS {
        let rate = |subject| report.row(HTTP, subject, Some(clients))?.figures.ops_per_s;
        if let Some((ours, theirs)) = rate("catga").zip(rate("restate")) {
            goals.push(
                Goal::at_least(HTTP, "catga", "× restate", ours / theirs, 5.0).clients(clients),
            );
        }
    }
    let of = |case, subject, figure: Figure| figure(&report.row(case, subject, None)?.figures);
    let over_empty =
        |figure: Figure| Some(of(SLEEP, "catga", figure)? - of(SLEEP, "empty", figure)?);
    let rss_of = |subject| of(SCHEDULES, subject, |figures| figures.rss_mb);
    let of_delayed = rss_of("catga").zip(rss_of("delayed")).map(|(own, delayed)| own / delayed);
    for (case, what, value, limit) in [
        (SCHEDULES, "× the rss of delayed jobs", of_delayed, 1.1),
        (SLEEP, "MB over empty", over_empty(|it| it.rss_mb), 20.0),
        (SLEEP, "ms over empty", over_empty(|it| it.ms), 1_000.0),
        (SLEEP, "bytes a saga", of(SLEEP, "catga", |it| it.bytes_per_op), 1_000.0),
        (TIMER_IDLE, "p99 µs", of(TIMER_IDLE, "catga", |it| it.p99_us), 10_000.0),
        (TIMER_BUSY, "p99 µs", of(TIMER_BUSY, "catga", |it| it.p99_us), 50_000.0),
    ] {
        goals.extend(value.map(|value| Goal::at_most(case, "catga", what, value, limit)));
    }
    goals.extend(of_deleted(report));
    goals
}

/// The same limits hold for each number of deleted pointers.
fn of_deleted(report: &Report) -> Vec<Goal> {
    let mut rows = report.rows.iter().filter(|row| row.case.starts_with(DELETED));
    let Some(none) = rows.next() else { return Vec::new() };
    let mut goals = Vec::new();
    for row in rows {
        let over_none = |figure: Figure| Some(figure(&row.figures)? - figure(&none.figures)?);
        for (what, value, limit) in [
            ("p99 µs", row.figures.p99_us, 10_000.0),
            ("ms a scan", row.figures.ms, 100.0),
            ("rss MB over none", over_none(|it| it.rss_mb), 20.0),
            ("index MB over none", over_none(|it| it.mb), 20.0),
        ] {
            goals.extend(value.map(|value| Goal::at_most(&row.case, "catga", what, value, limit)));
        }
    }
    goals
}
