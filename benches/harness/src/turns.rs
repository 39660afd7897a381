use anyhow::{Context, Result};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::{Figures, Options, Row};

/// A subject in a case, with the function that measures a round.
#[expect(missing_debug_implementations, reason = "its round is a closure")]
pub struct Measurement<'a> {
    pub case: String,
    pub subject: &'static str,
    /// Version or settings of the subject.
    pub settings: &'static str,
    pub clients: Option<usize>,
    pub round: Box<dyn FnMut() -> Result<Figures> + 'a>,
}

/// Runs all selected measurements.
///
/// The subjects of a case alternate (A B A B …, at least three times), so that other load on the
/// machine affects all of them. A row is the median round.
pub fn take_turns(
    options: &Options,
    rounds: usize,
    measurements: Vec<Measurement<'_>>,
) -> Result<Vec<Row>> {
    // Measurements are grouped by case.
    take_turns_by(options, rounds, measurements, |a, b| a.case == b.case && a.clients == b.clients)
}

/// Like [`take_turns`], but alternates between adjacent measurements that are `together`.
pub fn take_turns_by<'a>(
    options: &Options,
    rounds: usize,
    mut measurements: Vec<Measurement<'a>>,
    together: impl Fn(&Measurement<'a>, &Measurement<'a>) -> bool,
) -> Result<Vec<Row>> {
    assert!(rounds >= 3, "a median needs at least three rounds");
    measurements.retain(|measurement| {
        options.wants(measurement.subject)
            && options.wants_case(&measurement.case, measurement.clients)
    });
    let progress_bar = progress((measurements.len() * rounds) as u64);
    let mut rows = Vec::new();
    for case in measurements.chunk_by_mut(together) {
        let mut measured = vec![Vec::new(); case.len()];
        for _ in 0..rounds {
            for (measurement, measured) in case.iter_mut().zip(&mut measured) {
                progress_bar.set_message(format!("{} {}", measurement.case, measurement.subject));
                let figures = (measurement.round)().with_context(|| {
                    format!("{} failed in {}", measurement.subject, measurement.case)
                })?;
                measured.push(figures);
                progress_bar.inc(1);
            }
        }
        rows.extend(
            case.iter().zip(measured).map(|(measurement, measured)| row(measurement, measured)),
        );
    }
    progress_bar.finish_and_clear();
    Ok(rows)
}

fn row(measurement: &Measurement<'_>, mut measured: Vec<Figures>) -> Row {
    measured.sort_by(|a, b| a.key().total_cmp(&b.key()));
    let rounds = measured.len();
    let spread = measured[rounds - 1].key() - measured[0].key();
    let failed = measured.iter().map(|round| round.failed).sum();
    let median = Figures { failed, ..measured.swap_remove(rounds / 2) };
    Row {
        case: measurement.case.clone(),
        subject: measurement.subject,
        clients: measurement.clients,
        rounds,
        spread: (spread / median.key() * 1e3).round() / 1e3,
        figures: median,
        settings: measurement.settings,
    }
}

/// Shows a progress bar if standard error is a terminal.
pub fn progress(steps: u64) -> ProgressBar {
    let progress_bar = ProgressBar::with_draw_target(Some(steps), ProgressDrawTarget::stderr());
    let style =
        ProgressStyle::with_template("{bar:30} {pos}/{len} {msg}").expect("the template is valid");
    progress_bar.with_style(style)
}
