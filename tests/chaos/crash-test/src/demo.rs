use std::error::Error;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use catga_fleet::{ServerOptions, Servers};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tempfile::TempDir;

use crate::{Anomaly, KillTiming, Plan, Progress, Report, Target, run};

/// How many clients place orders concurrently.
const CLIENTS: usize = 16;

/// The options of a [`demo`].
#[derive(Debug)]
pub struct Demo {
    /// Runs a single node instead of a cluster.
    pub is_standalone: bool,
    /// The data directory. By default a temporary one, which is removed after a passed test.
    pub dir: Option<PathBuf>,
    /// How often the leader is killed.
    pub kills: usize,
    /// The minimum number of orders to place.
    pub orders: usize,
}

/// Runs a crash test on processes of the current program, and prints its report.
///
/// ```no_run
/// use catga_crash_test::{Demo, demo};
///
/// let test = demo(Demo { is_standalone: false, dir: None, kills: 3, orders: 20_000 });
/// ```
///
/// # Errors
/// When the processes do not start, or the test cannot be executed.
///
/// # Cancel safety
/// Dropping the future kills the processes.
pub async fn demo(demo: Demo) -> Result<ExitCode, Box<dyn Error>> {
    let (temporary, dir) = match &demo.dir {
        Some(dir) => (None, dir.clone()),
        None => {
            let temporary = tempfile::Builder::new().prefix("order-cluster-").tempdir()?;
            let dir = temporary.path().join(if demo.is_standalone { "node1" } else { "" });
            (Some(temporary), dir)
        }
    };
    let program = std::env::current_exe()?;
    let options = match demo.is_standalone {
        true => vec![ServerOptions::new(program, dir)],
        false => ServerOptions::cluster(program, &dir),
    };
    // Ignores the settings file: the clients have no credentials, and would exceed any rate limit.
    let without_file = |options: ServerOptions| options.variable("CATGA_CONFIG", "/dev/null");
    let options: Vec<_> = options.into_iter().map(without_file).collect();
    let tested = tokio::select! {
        tested = test(&demo, options.clone()) => tested,
        interrupted = tokio::signal::ctrl_c() => {
            // The temporary directory is removed: the test has no result.
            return interrupted.map(|()| ExitCode::from(130)).map_err(Into::into);
        }
    };
    if let Ok(report) = &tested {
        std::io::stdout().write_all(render(&demo, report).as_bytes())?;
    }
    if tested.as_ref().is_ok_and(Report::passed) {
        return Ok(ExitCode::SUCCESS);
    }
    // The data of a failed test is kept for analysis.
    temporary.map(TempDir::keep);
    for ServerOptions { node, log, dir, .. } in &options {
        let (log, dir) = (log.display(), dir.display());
        writeln!(std::io::stderr(), "the log of {node} is {log}, its data is in {dir}")?;
    }
    tested.map(|_| ExitCode::FAILURE)
}

async fn test(demo: &Demo, options: Vec<ServerOptions>) -> Result<Report, Box<dyn Error>> {
    let kill = |_: &mut fastrand::Rng| (Target::Leader, KillTiming::UnderLoad);
    let plan = Plan::spread(CLIENTS, demo.orders, demo.kills, fastrand::u64(..), kill);
    let bar = progress_bar(demo.orders);
    bar.set_message("starting the service");
    let mut servers = Servers::start(options).await?;
    let on_progress = |progress: Progress| {
        bar.set_position(progress.acknowledged as u64);
        bar.set_message(match progress.kills {
            _ if progress.is_auditing => "reading every order back".to_owned(),
            kills => format!("orders acknowledged, {kills} of {} kills", demo.kills),
        });
    };
    let done = run(&mut servers, &plan, on_progress).await;
    bar.finish_and_clear();
    let (_, report) = done?;
    Ok(report)
}

/// Creates a progress bar on standard error, hidden if that is not a terminal.
fn progress_bar(orders: usize) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(orders as u64), ProgressDrawTarget::stderr());
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} {msg}");
    bar.with_style(style.expect("the template is valid"))
}

fn render(demo: &Demo, report: &Report) -> String {
    let (place, killed) = match demo.is_standalone {
        true => ("", "The process"),
        false => (" at three nodes", "The leader"),
    };
    let mut text = format!(
        "\n{CLIENTS} clients placed orders{place}, each order under its own idempotency key. {killed} \
         was killed and restarted.\n\n"
    );
    let mut row = |name: &str, value: String, note: &str| {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "  {}", format!("{name:<26}{value:>9}   {note}").trim_end());
    };
    let cancelled = format!("{} cancelled later", grouped(report.cancelled));
    row("orders acknowledged", grouped(report.acknowledged), &cancelled);
    let under_load = format!("{} with requests in flight", report.kills_under_load);
    row("kills (SIGKILL)", grouped(report.kills), &under_load);
    row("requests unanswered", grouped(report.unanswered), "sent, and cut off by a kill");
    row("requests retried", grouped(report.retried), "under the same key, until answered");
    let before = format!("{} of them answered before a kill", grouped(report.replayed_after_kill));
    row("answered keys replayed", grouped(report.replayed), &before);
    if !demo.is_standalone {
        let elsewhere = grouped(report.replayed_elsewhere);
        row("keys replayed elsewhere", elsewhere, "at another node than the first answer");
        row("elections", report.elections.to_string(), "");
    }
    let outage = "from a kill to the next acknowledged order";
    row("longest outage", seconds(report.longest_outage), outage);
    let restart = "from the start of the process until it is ready";
    row("longest restart", seconds(report.longest_restart), restart);
    let count = |anomaly| grouped(report.findings.count(anomaly));
    row("lost", count(Anomaly::Lost), "");
    row("duplicated", count(Anomaly::Duplicated), "");
    row("different answers", count(Anomaly::Mismatch), "");
    if report.passed() {
        let place = if demo.is_standalone { "stored" } else { "on every node" };
        let _ = writeln!(
            text,
            "\nPassed: every acknowledged order is {place} exactly once, as it was acknowledged."
        );
    } else if report.findings.is_empty() {
        text.push_str("\nNot tested: no kill happened under load.\n");
    } else {
        let _ = writeln!(text, "\nFAILED: {}", report.findings);
    }
    text
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

/// `12345` as `12,345`.
fn grouped(number: usize) -> String {
    let digits = number.to_string();
    let mut grouped = String::new();
    for (at, digit) in digits.char_indices() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

#[cfg(test)]
mod tests {
    use super::grouped;

    #[test]
    fn digits_are_grouped_by_thousands() {
        let all: Vec<_> = [0, 999, 1000, 1_234_567].map(grouped).into();
        assert_eq!(all, ["0", "999", "1,000", "1,234,567"]);
    }
}
