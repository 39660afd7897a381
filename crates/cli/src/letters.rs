//! Counts, lists, retries and discards dead letters, whatever has failed.
//!
//! - [`all`] selects the dead letters of all kinds, and [`named`] those of the older form `letters NAME`.
//! - [`queue`] sends the requests of both forms.
//! - [`progress`] finds out how a retry has ended.

mod all;
mod named;
mod progress;
mod queue;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};

use crate::Done;
use crate::operator::Target;

/// The commands for dead letters.
#[derive(Clone, Debug, Subcommand)]
#[non_exhaustive]
pub enum LettersCommand {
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
pub struct Filter {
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

impl LettersCommand {
    fn filter(&self) -> &Filter {
        match self {
            Self::Causes { filter }
            | Self::List { filter, .. }
            | Self::Retry { filter, .. }
            | Self::Discard { filter, .. } => filter,
        }
    }
}

/// `name` is empty, unless the operator has used the older form `letters NAME`.
pub(crate) async fn run(name: &str, command: Option<LettersCommand>, target: &Target) -> Done {
    let command = command.unwrap_or_else(|| LettersCommand::Causes { filter: Filter::default() });
    if name.is_empty() {
        all::run(command, target).await
    } else {
        named::run(name, command, target.connect().await?, target.output).await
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
