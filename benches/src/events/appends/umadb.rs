//! The server of UmaDB, and its call `Append` with the used fields only.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use axum::http::uri::PathAndQuery;
use harness::folder;
use harness::server::{ExternalServer, program, wait_until};
use tempfile::TempDir;
use tonic::Code;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use super::{Client, DATA, Store};
use crate::events::fresh_dir;

pub(super) const VERSION: &str = "0.7.8";

/// Options for speed that are off by default. Each commit is still synced.
pub(super) const TUNED: &[&str] = &["--page-cache-max-mb", "1000", "--pipelined-writer", "true"];

/// Clients share connections, as the clones of its own client do.
const CLIENTS_PER_CONNECTION: usize = 8;

const ADVICE: &str =
    "install it by `cargo install umadb`, or Python with pip; or pass --only catga,postgres";

pub(super) struct UmaDb {
    endpoint: Endpoint,
    _server: [ExternalServer; 1],
    _dir: TempDir,
}

impl UmaDb {
    pub(super) async fn start(options: &[&str]) -> Result<Self> {
        let dir = fresh_dir()?;
        let address = format!("127.0.0.1:{}", catga_fleet::free_port(1));
        let mut command = command()?;
        command.args(["--listen", &address]).args(options);
        command.arg("--db-path").arg(dir.path().join("uma.db"));
        let server = [ExternalServer::start(&mut command, &dir.path().join("server.log"))?];
        // As its own client sets them.
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?
            .tcp_nodelay(true)
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(8 << 20);
        wait_until(&server, "UmaDB listens", async || Ok(endpoint.connect().await?)).await?;
        Ok(Self { endpoint, _server: server, _dir: dir })
    }
}

/// The program `umadb` of the path, or else the build of the same server that its makers publish at PyPI.
fn command() -> Result<Command> {
    let packages = folder()?.join(format!("umadb-{VERSION}"));
    let program = match program("umadb") {
        Some(program) => program,
        None => {
            install(&packages)?;
            packages.join("bin/umadb")
        }
    };
    let command = || {
        let mut command = Command::new(&program);
        // Variables must not change the settings.
        let names = std::env::vars_os().map(|(name, _)| name);
        for name in names.filter(|name| name.to_string_lossy().starts_with("UMADB_")) {
            command.env_remove(name);
        }
        command.env("PYTHONPATH", &packages);
        command
    };
    let version =
        command().arg("--version").output().with_context(|| format!("cannot run {program:?}"))?;
    let version = String::from_utf8_lossy(&version.stdout);
    ensure!(
        version.contains(VERSION),
        "{program:?} is `{}`, not version {VERSION}",
        version.trim()
    );
    Ok(command())
}

fn install(packages: &Path) -> Result<()> {
    if packages.join("bin/umadb").exists() {
        return Ok(());
    }
    let python = program("python3").with_context(|| format!("UmaDB is missing: {ADVICE}"))?;
    let output = Command::new(python)
        .args(["-m", "pip", "install", "--no-deps", "--only-binary", ":all:", "--target"])
        .arg(packages)
        .arg(format!("umadb=={VERSION}"))
        .output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "pip cannot install UmaDB: {ADVICE}\n{errors}");
    Ok(())
}

impl Store for UmaDb {
    type Client = Grpc<Channel>;

    async fn connect(&self, clients: usize) -> Result<Vec<Self::Client>> {
        let mut all = Vec::new();
        while all.len() < clients {
            let client = Grpc::new(self.endpoint.connect().await?);
            all.resize(clients.min(all.len() + CLIENTS_PER_CONNECTION), client);
        }
        Ok(all)
    }
}

impl Client for Grpc<Channel> {
    async fn append(&mut self, stream: u64, last: u64) -> Result<Option<u64>> {
        let tags = vec![format!("stream:{stream}")];
        let query = Query { items: vec![QueryItem { tags: tags.clone() }] };
        let request = AppendRequest {
            events: vec![Event { name: "stream.appended".to_owned(), tags, data: DATA.into() }],
            condition: Some(Condition { fails_if: Some(query), after: (last > 0).then_some(last) }),
        };
        self.ready().await?;
        let path = PathAndQuery::from_static("/umadb.v1.DCB/Append");
        let codec = ProstCodec::<AppendRequest, AppendResponse>::default();
        match self.unary(tonic::Request::new(request), path, codec).await {
            Ok(response) => Ok(Some(response.into_inner().position)),
            Err(status) if status.code() == Code::FailedPrecondition => Ok(None),
            Err(status) => Err(status.into()),
        }
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct AppendRequest {
    #[prost(message, repeated, tag = "1")]
    events: Vec<Event>,
    #[prost(message, optional, tag = "2")]
    condition: Option<Condition>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Event {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "2")]
    tags: Vec<String>,
    #[prost(bytes = "bytes", tag = "3")]
    data: prost::bytes::Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Condition {
    #[prost(message, optional, tag = "1")]
    fails_if: Option<Query>,
    #[prost(uint64, optional, tag = "2")]
    after: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Query {
    #[prost(message, repeated, tag = "1")]
    items: Vec<QueryItem>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct QueryItem {
    #[prost(string, repeated, tag = "2")]
    tags: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AppendResponse {
    #[prost(uint64, tag = "1")]
    position: u64,
}
