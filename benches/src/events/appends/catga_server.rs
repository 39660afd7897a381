//! A single node on disk that appends for clients over HTTP.

use std::env;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Result, bail};
use catga::Routes;
use catga::prelude::*;
use harness::connection::Connection;
use harness::server::{ExternalServer, wait_until};
use tempfile::TempDir;
use tokio::runtime::Builder;
use utoipa::ToSchema;

use super::{Client, DATA, Store};
use crate::edge::requests::post;
use crate::events::fresh_dir;

const PATH: &str = "/events";

/// Appends to a stream that has this version, and returns the next one.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "stream.append", reply = u64, error = AppendError)]
struct Append {
    stream: u64,
    version: u64,
    data: String,
}

#[derive(Clone, Debug, DomainError, Serialize, Deserialize)]
enum AppendError {
    #[rejection(code = "stream.changed", kind = Conflict)]
    Changed,
}

impl std::fmt::Display for AppendError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the stream has another version")
    }
}

impl std::error::Error for AppendError {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "stream.appended", stream = Version, key = stream)]
struct Appended {
    stream: u64,
    data: String,
}

#[derive(Clone, Default)]
struct Version(u64);

#[aggregate(name = "stream")]
impl Version {
    fn appended(&mut self, _event: &Appended) {
        self.0 += 1;
    }
}

struct Streams;

#[service]
impl Streams {
    async fn append(&self, cmd: Append, tx: &mut Tx) -> Answer<u64, AppendError> {
        let stream = tx.open::<Version>(&cmd.stream).await?;
        if stream.state().map_or(0, |version| version.0) != cmd.version {
            return Err(AppendError::Changed.into());
        }
        Ok(stream.emit(Appended { stream: cmd.stream, data: cmd.data })?.0)
    }
}

/// Options of the server.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ServerArgs {
    dir: PathBuf,
    address: SocketAddr,
}

pub(crate) fn serve(args: &ServerArgs) -> Result<()> {
    Builder::new_multi_thread().enable_all().build()?.block_on(async {
        let builder = catga::Catga::builder().service(|_| Streams).data_dir(args.dir.as_path());
        let routes = Routes::new("Streams").route(PATH, catga::http::post::<Append>());
        let server = catga::http::Server::new(builder.start().await?, routes);
        Ok(server.listen(args.address).run().await?)
    })
}

pub(super) struct Catga {
    address: SocketAddr,
    _server: [ExternalServer; 1],
    _dir: TempDir,
}

impl Catga {
    pub(super) async fn start() -> Result<Self> {
        let dir = fresh_dir()?;
        let address = SocketAddr::from(([127, 0, 0, 1], catga_fleet::free_port(1)));
        let mut command = std::process::Command::new(env::current_exe()?);
        command.arg("streams").arg(dir.path().join("data")).arg(address.to_string());
        let server = [ExternalServer::start(&mut command, &dir.path().join("server.log"))?];
        wait_until(&server, "Catga listens", async || Connection::open(address).await).await?;
        Ok(Self { address, _server: server, _dir: dir })
    }
}

impl Store for Catga {
    type Client = Connection;

    async fn connect(&self, clients: usize) -> Result<Vec<Connection>> {
        let mut connections = Vec::new();
        for _ in 0..clients {
            connections.push(Connection::open(self.address).await?);
        }
        Ok(connections)
    }
}

impl Client for Connection {
    async fn append(&mut self, stream: u64, version: u64) -> Result<Option<u64>> {
        let request = post(PATH, &Append { stream, version, data: DATA.to_owned() }, None);
        let answer = self.exchange(&request).await?;
        match answer.status() {
            "200" => Ok(Some(serde_json::from_slice(answer.body)?)),
            "409" => Ok(None),
            _ => bail!("Catga answered {}{}", answer.head, String::from_utf8_lossy(answer.body)),
        }
    }
}
