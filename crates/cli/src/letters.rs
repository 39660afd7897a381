//! Counts, lists, retries and discards dead letters, whatever has failed.
//!
//! - [`selection`] finds the dead letters that a command means.
//! - [`queue`] sends the requests that change them.
//! - [`progress`] finds out how a retry has ended.

mod progress;
mod queue;
mod selection;

use catga_operator_api::dead_letters::{DeadLetter, DeadLetterGroup};
use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};

use self::queue::Queue;
use self::selection::choose;
use crate::Done;
use crate::operator::{Target, encoded};
use crate::output::row;

const PATH: &str = "/cluster/letters";

/// The commands for dead letters.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum LettersCommand {
    /// Count the dead letters by source and cause; the default.
    Causes {
        /// Which dead letters.
        #[command(flatten)]
        filter: Filter,
    },
    /// List the dead letters.
    List {
        /// Which dead letters.
        #[command(flatten)]
        filter: Filter,
        /// The start of the page: the `--from` value printed after the previous page.
        #[arg(long)]
        from: Option<String>,
        /// The maximum number of items [default: 100].
        #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1000))]
        limit: Option<u16>,
    },
    /// Retry dead letters: one first, and then the rest. Stops when one fails again.
    Retry {
        /// The ids, as `list` shows them. `ID@3` is left as it is unless it still has version 3.
        #[arg(conflicts_with_all = ["source", "kind", "cause", "all"])]
        ids: Vec<String>,
        /// Which dead letters, in place of ids.
        #[command(flatten)]
        filter: Filter,
        /// All dead letters of all sources.
        #[arg(long)]
        all: bool,
        /// The maximum number of retries per second.
        #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=1000))]
        rate: u32,
    },
    /// Discard dead letters that are not being retried. The events that wait behind them are then delivered.
    #[command(group(ArgGroup::new("which").required(true).multiple(true).args(["ids", "source", "kind", "cause"])))]
    Discard {
        /// The ids, as `list` shows them. `ID@3` is left as it is unless it still has version 3.
        #[arg(conflicts_with_all = ["source", "kind", "cause", "count"])]
        ids: Vec<String>,
        /// Which dead letters, in place of ids.
        #[command(flatten)]
        filter: Filter,
        /// Without ids: the number of dead letters that you expect. With another number, none is discarded.
        #[arg(long)]
        count: Option<usize>,
        /// Also those that are being retried. An attempt that is running may still complete.
        #[arg(long)]
        force: bool,
    },
}

/// The options that select dead letters.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Filter {
    /// Only those of the subscriber, bridge, table or command of this name.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    source: Option<String>,
    /// Only those of this kind.
    #[arg(long, value_parser = ["subscriber", "outbox", "inbox", "table", "send"])]
    kind: Option<String>,
    /// Only those whose cause, as `causes` shows it, contains this text.
    #[arg(long, value_name = "TEXT")]
    cause: Option<String>,
}

pub(crate) async fn run(command: Option<LettersCommand>, target: &Target) -> Done {
    match command.unwrap_or_else(|| LettersCommand::Causes { filter: Filter::default() }) {
        LettersCommand::Causes { filter } => {
            let row = |group: &DeadLetterGroup| row!(group; kind, source, count, waiting, first, last, cause);
            target.list(&format!("{PATH}/causes?{}", filter.query()), "dead letters", row).await
        }
        LettersCommand::List { filter, from, limit } => {
            let from = from.unwrap_or_default();
            let limit = limit.unwrap_or(100);
            let path = format!("{PATH}?{}from={}&limit={limit}", filter.query(), encoded(&from));
            let row = |letter: &DeadLetter| row!(letter; id, message, stream, attempts, waiting, running, discarding, error);
            target.list(&path, "dead letters", row).await
        }
        LettersCommand::Retry { ids, filter, all, rate } => {
            let query = filter.query();
            if ids.is_empty() && query.is_empty() && !all {
                return Err("name the dead letters by their ids, --source, --kind or --cause, or give --all".into());
            }
            let mut api = target.connect().await?;
            let chosen = choose(&mut api, &ids, &query).await?;
            Queue { api }.retry(chosen, rate, target.output).await
        }
        LettersCommand::Discard { ids, filter, count, force } => {
            let mut api = target.connect().await?;
            let chosen = choose(&mut api, &ids, &filter.query()).await?;
            if ids.is_empty() {
                check_count(chosen.len(), count)?;
            }
            Queue { api }.discard(&chosen, force, target.output).await
        }
    }
}

/// Refuses a discard in bulk unless the operator has `expected` as many dead letters as were `found`. A discard cannot
/// be undone, and a short `--cause` can fit more than was meant.
fn check_count(found: usize, expected: Option<usize>) -> Result<(), String> {
    if expected == Some(found) {
        return Ok(());
    }
    Err(format!(
        "nothing is discarded, and {found} fit: check them with `list`, and give --count {found}"
    ))
}
