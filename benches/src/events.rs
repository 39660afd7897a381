//! The journal as an event store: appends, hot and long streams, the history, and idempotency keys.

mod accounts;
pub(crate) mod appends;
mod deposits;
mod history;
pub(crate) mod keys;
mod long_stream;
mod snapshot;

use std::ops::Range;

use anyhow::Result;
use catga::Node;
use harness::{Figures, Goal, Options, Report, Row, folder};
use tempfile::TempDir;
use tokio::task::JoinSet;

const CLIENTS: [usize; 4] = [1, 16, 64, 256];

/// The clients that fill a journal.
const FILLERS: usize = 256;

/// What some cases add to the report.
#[derive(Default)]
struct Results {
    rows: Vec<Row>,
    goals: Vec<Goal>,
    notes: Vec<String>,
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let Results { rows, goals, notes } = Results::default();
    let mut report = Report { bench: "events", payload_bytes: None, goals, rows, notes };
    for measure in [
        appends::measure,
        deposits::measure,
        long_stream::measure,
        snapshot::measure,
        history::measure,
        keys::measure,
    ] {
        let Results { rows, goals, notes } = measure(options)?;
        report.notes.extend(notes.into_iter().filter(|_| !rows.is_empty()));
        report.rows.extend(rows);
        report.goals.extend(goals);
    }
    report.notes.push("A command that fails ends the benchmark.".to_owned());
    report.publish()
}

/// The row of a case that is measured once.
fn single_row(case: &str, subject: &'static str, clients: usize, figures: Figures) -> Row {
    Row { clients: Some(clients), ..Row::single(case, subject, figures) }
}

/// Has [`FILLERS`] clients `send` a command for each of the `numbers`.
async fn for_each<F: Future<Output = Result<()>> + Send>(
    node: &Node,
    numbers: Range<u64>,
    send: impl Fn(Node, u64) -> F + Copy + Send + 'static,
) -> Result<()> {
    let mut clients = JoinSet::new();
    for client in 0..FILLERS {
        let (node, numbers) = (node.clone(), numbers.clone());
        clients.spawn(async move {
            for number in numbers.skip(client).step_by(FILLERS) {
                send(node.clone(), number).await?;
            }
            Ok(())
        });
    }
    clients.join_all().await.into_iter().collect()
}

/// On the disk of the results.
fn fresh_dir() -> Result<TempDir> {
    Ok(tempfile::Builder::new().prefix("events-").tempdir_in(folder()?)?)
}
