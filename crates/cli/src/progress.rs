//! Shows how far a restore, an import or an export is, in lines that suit a terminal and the log of a job.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const INTERVAL: Duration = Duration::from_secs(2);

/// Writes the first report, the last one, and one in each interval to standard error.
pub(crate) fn of_restore() -> impl Fn(u64, u64) + Send + Sync + 'static {
    let last = Mutex::new(None::<(Instant, u64)>);
    move |done, all| {
        let mut last = last.lock();
        if last.is_some_and(|(at, shown)| shown == done || (done < all && at.elapsed() < INTERVAL))
        {
            return;
        }
        *last = Some((Instant::now(), done));
        let percent = done.saturating_mul(100).checked_div(all).unwrap_or(100);
        let done = done as f64 / 1e6;
        let all = all as f64 / 1e6;
        // A restore continues if standard error is closed.
        let _ = writeln!(io::stderr(), "restored {done:.1} of {all:.1} MB ({percent}%)");
    }
}

/// Writes the first report, and one in each interval, to standard error.
pub(crate) fn in_intervals() -> impl FnMut(&str) + Send {
    let mut last = None::<Instant>;
    move |report| {
        if last.is_none_or(|at| at.elapsed() >= INTERVAL) {
            last = Some(Instant::now());
            let _ = writeln!(io::stderr(), "{report}");
        }
    }
}
