//! The requests that the commands for sagas, sends, schedules and leases share.

use std::error::Error;
use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use hyper::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::client::Call;
use crate::data_dir::data_dirs;
use crate::failure::CommandError;
use crate::node::{NodeApi, Response, expect};
use crate::output::{printable, quoted, table_of};
use crate::{Done, Output};

/// The request timeout. It exceeds a node's deadlines for a read and a write.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The node that a command asks, and the format of the result.
#[derive(Debug, Args)]
pub struct Target {
    /// The address of any node of the cluster.
    #[arg(long, global = true, default_value = "http://localhost:5001")]
    at: String,
    #[command(flatten)]
    pub(crate) output: Output,
}

/// The part of a list that is shown.
#[derive(Debug, Args)]
pub struct Paging {
    /// The start of the page: the `--from` value printed after the previous page.
    #[arg(long, allow_hyphen_values = true)]
    from: Option<String>,
    /// The maximum number of items.
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u16).range(1..=1000))]
    limit: u16,
}

/// A page of a list, as a node returns it.
#[derive(Deserialize)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    pub(crate) next: Option<String>,
}

/// Sends requests with the admin token.
pub(crate) struct Operator {
    api: NodeApi,
    data_dirs: PathBuf,
}

impl Paging {
    pub(crate) fn query(&self) -> String {
        format!("from={}&limit={}", encoded(self.from.as_deref().unwrap_or_default()), self.limit)
    }
}

impl Target {
    /// The address as the operator wrote it.
    pub(crate) fn at(&self) -> &str {
        &self.at
    }

    pub(crate) async fn connect(&self) -> Result<Operator, Box<dyn Error>> {
        self.connect_with(TIMEOUT).await
    }

    /// As [`connect`](Self::connect), with another request timeout.
    pub(crate) async fn connect_with(&self, timeout: Duration) -> Result<Operator, Box<dyn Error>> {
        let api = NodeApi::new(&self.at, timeout).await?;
        Ok(Operator { api, data_dirs: data_dirs()? })
    }

    /// Prints what is at `path`.
    pub(crate) async fn show(&self, path: &str, text: impl FnOnce(&Value) -> String) -> Done {
        let json = self.connect().await?.get(path).await?;
        self.output.write(&json, || text(&json))
    }

    /// Prints the page at `path`, whose items are `what`.
    pub(crate) async fn list<const N: usize>(
        &self,
        path: &str,
        what: &str,
        columns: [&str; N],
    ) -> Done {
        let json: Value = self.connect().await?.get(path).await?;
        let Page { items, next } = Page::deserialize(&json)?;
        self.output.write(&json, || {
            if items.is_empty() {
                return format!("no {what}");
            }
            let more =
                next.map(|next| format!("\nThere are more: --from {}", quoted(&printable(&next))));
            table_of(&items, columns) + more.as_deref().unwrap_or_default()
        })
    }

    /// Requests a change, and prints `done` once it is recorded.
    pub(crate) async fn change(&self, call: Call, done: &str) -> Done {
        expect(self.connect().await?.send(call).await?, StatusCode::NO_CONTENT)?;
        self.output.write(&json!({ "recorded": 1 }), || printable(done))
    }
}

impl Operator {
    pub(crate) async fn send(&mut self, call: Call) -> Result<Response, CommandError> {
        self.api.send_as_operator(call, &self.data_dirs).await
    }

    pub(crate) async fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, CommandError> {
        let answer = expect(self.send(Call::get(path)).await?, StatusCode::OK)?;
        answer.json().ok_or_else(|| format!("cannot decode the response to GET {path}").into())
    }
}

/// Percent-encodes a path segment or a query value.
pub(crate) fn encoded(text: &str) -> impl Display {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}
