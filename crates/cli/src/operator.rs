//! The requests that the commands for a running cluster share.

use std::error::Error;
use std::fmt::Display;
use std::time::Duration;

use catga_operator_api::Page;
use clap::Args;
use hyper::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::client::Call;
use crate::data_dir::data_dirs;
use crate::node::NodeApi;
use crate::output::{Row, printable, quoted, table_of};
use crate::{Done, Output};

/// The request timeout. It exceeds a node's deadlines for a read and a write.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The node that a command asks, and the format of the result.
#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The address of any node of the cluster. Of a list, the first that answers [env: CATGA_AT].
    #[arg(long, global = true, default_value_t = crate::node::default_at())]
    pub(crate) at: String,
    #[command(flatten)]
    pub(crate) output: Output,
}

/// The part of a list that is shown.
#[derive(Debug, Args)]
pub(crate) struct Paging {
    /// The start of the page: the `--from` value printed after the previous page.
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) from: Option<String>,
    /// The maximum number of items.
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) limit: u16,
}

impl Paging {
    pub(crate) fn query(&self) -> String {
        format!("from={}&limit={}", encoded(self.from.as_deref().unwrap_or_default()), self.limit)
    }
}

impl Target {
    pub(crate) async fn connect(&self) -> Result<NodeApi, Box<dyn Error>> {
        self.connect_with(TIMEOUT).await
    }

    /// As [`connect`](Self::connect), with another request timeout.
    pub(crate) async fn connect_with(&self, timeout: Duration) -> Result<NodeApi, Box<dyn Error>> {
        // An invalid DATA_DIR fails the command before its first request.
        data_dirs()?;
        Ok(NodeApi::new(&self.at, timeout).await?)
    }

    /// Prints the reply at `path`.
    pub(crate) async fn show<T: DeserializeOwned>(
        &self,
        path: &str,
        text: impl FnOnce(&T) -> String,
    ) -> Done {
        let reply = self.connect().await?.get::<T>(path).await?;
        self.output.write(&reply.json, || text(&reply.body))
    }

    /// Prints the page or the list at `path`, whose items are `what`.
    pub(crate) async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
        what: &str,
        row: fn(&T) -> Row,
    ) -> Done {
        let text = |page: &Page<T>| {
            page_text(&Vec::from_iter(page.items.iter().map(row)), page.next.as_deref(), what)
        };
        self.show(path, text).await
    }

    /// Requests a change, and prints `done` once it is recorded.
    pub(crate) async fn change(&self, call: Call, done: &str) -> Done {
        self.connect().await?.request(call, StatusCode::NO_CONTENT).await?;
        self.output.write(&json!({ "recorded": 1 }), || printable(done))
    }
}

/// A page whose `rows` are `what`, as text. A page may be empty although a `next` one follows.
pub(crate) fn page_text(rows: &[Row], next: Option<&str>, what: &str) -> String {
    let from = next.map(|next| format!("--from {}", quoted(&printable(next))));
    match from {
        None if rows.is_empty() => format!("no {what}"),
        None => table_of(rows),
        Some(from) if rows.is_empty() => format!("none so far; search further with {from}"),
        Some(from) => format!("{}\nThere are more: {from}", table_of(rows)),
    }
}

/// Percent-encodes a path segment or a query value.
pub(crate) fn encoded(text: &str) -> impl Display {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}
