//! What a slow or dead shard costs the others. The cases run in virtual time, so a delay is a wait for a worker or a
//! timeout, and contains no processor time.

mod cases;

use anyhow::Result;
use catga_virtual_host as virtual_host;
use harness::{Figures, Goal, Options, Report, Row};

const NOTE: &str = "isolation: in virtual time, with calls in memory. down: events are the effects of the sending \
                    shard in three minutes. death: ms is the slowest of six sagas.";

const SHARDS: &str = "four-shards";

/// Adds the selected cases to the report.
pub(super) fn measure(options: &Options, report: &mut Report) -> Result<()> {
    report.notes.push(NOTE.to_owned());
    let is_wanted = |case, subject| options.wants_case(case, None) && options.wants(subject);

    let case = "isolation/hang";
    if is_wanted(case, SHARDS) {
        let p99 =
            virtual_host::run(1, async |host| cases::delay_beside_hanging_shard(&host, 21).await)?;
        let p99_us = p99.as_secs_f64() * 1e6;
        report.rows.push(Row::single(
            case,
            SHARDS,
            Figures { p99_us: Some(p99_us), ..Figures::default() },
        ));
        report.goals.push(Goal::at_most(case, SHARDS, "p99 µs", p99_us, 1e6));
    }

    let case = "isolation/down";
    if is_wanted(case, SHARDS) {
        let effects =
            virtual_host::run(1, async |host| cases::effects_while_down(&host, 100).await)?;
        report.rows.push(Row::single(
            case,
            SHARDS,
            Figures { events: Some(effects), ..Figures::default() },
        ));
        report.goals.push(Goal::at_most(case, SHARDS, "effects", effects as f64, 20_000.0));
    }

    let case = "isolation/death";
    if is_wanted(case, "remote") {
        let local_ms = cases::slowest_step_after_death(false)?.as_secs_f64() * 1e3;
        let remote_ms = cases::slowest_step_after_death(true)?.as_secs_f64() * 1e3;
        for (subject, ms) in [("local", local_ms), ("remote", remote_ms)] {
            report.rows.push(Row::single(
                case,
                subject,
                Figures { ms: Some(ms), ..Figures::default() },
            ));
        }
        report.goals.push(Goal::at_most(case, "remote", "× time", remote_ms / local_ms, 2.0));
    }
    Ok(())
}
