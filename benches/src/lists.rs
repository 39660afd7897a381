//! Lists of articles over HTTP, compared with the same queries on PostgreSQL behind plain axum handlers.
//!
//! Each subject runs twice, once with ten times the articles. All four servers have processes of their own, and take
//! turns.

mod articles;
mod catga_server;
mod postgres_server;

use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use catga_servers::Postgres;
use fastrand::Rng;
use harness::connection::Connection;
use harness::load::{self, Writer};
use harness::{Figures, Measurement, Options, OwnedChild, Report, take_turns_by};
use serde_json::Value;
use tokio::runtime::Builder;
use tokio::sync::Mutex;

use self::articles::{ARTICLES_PER_ACCOUNT, Case};
use crate::process_cluster::directory;

const CATGA: &str = "catga";
const POSTGRES: &str = "postgres";

const CLIENTS: usize = 16;

/// How long each server answers feeds before the rounds, for each article. Caches fill meanwhile, and Catga merges the
/// files that it reads often, as in a service that has run for a while.
const WARM_UP: Duration = Duration::from_micros(25);

/// How many random requests of each case must get the same answers from both subjects.
const CHECKS: usize = 25;

const NOTE: &str = "A page has 20 articles. Each request has random parameters, and both subjects give the same \
                    answers.";

/// The settings of a server.
#[derive(Debug, clap::Args)]
pub(crate) struct ServerArgs {
    address: SocketAddr,
    articles: u64,
    /// The data directory of Catga
    dir: PathBuf,
    /// Serve from the PostgreSQL at this URL
    postgres: Option<String>,
}

/// Stores the articles, and then answers until its input closes.
pub(crate) fn serve(args: &ServerArgs) -> Result<()> {
    let runtime = Builder::new_multi_thread().enable_all().build()?;
    catga_fleet::end_with_parent()?;
    match &args.postgres {
        Some(url) => runtime.block_on(postgres_server::serve(args.address, args.articles, url)),
        None => runtime.block_on(catga_server::serve(args.address, args.articles, &args.dir)),
    }
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options) -> Result<()> {
    let large = options.size.unwrap_or(if cfg!(debug_assertions) { 20_000 } else { 1_000_000 });
    let least = 10 * ARTICLES_PER_ACCOUNT;
    ensure!(large >= least, "--size must be at least {least}");
    let small = large / 10;
    let time = Duration::from_millis(options.pick(700, 3000));
    let notes = vec![harness::busy()?, NOTE.to_owned()];

    let mut servers = Vec::new();
    for articles in [small, large] {
        for subject in [CATGA, POSTGRES].into_iter().filter(|subject| options.wants(subject)) {
            servers.push(ServerProcess::start(subject, articles)?);
        }
    }
    servers.iter_mut().try_for_each(ServerProcess::wait_until_filled)?;

    // One thread saturates the servers and leaves them the other cores.
    let runtime = Builder::new_current_thread().enable_all().build()?;
    for server in &servers {
        let time = WARM_UP * u32::try_from(server.articles)?;
        runtime.block_on(round(Case::Feed, server, &mut Rng::with_seed(2), time))?;
    }
    let mut measurements = Vec::new();
    for case in Case::ALL {
        for subjects in servers.chunk_by(|one, other| one.articles == other.articles) {
            runtime.block_on(check_answers(case, subjects))?;
        }
        for server in &servers {
            let runtime = &runtime;
            let mut random = Rng::with_seed(1);
            measurements.push(Measurement {
                case: row_name(case, server.articles),
                subject: server.subject,
                settings: "",
                clients: Some(CLIENTS),
                round: Box::new(move || runtime.block_on(round(case, server, &mut random, time))),
            });
        }
    }
    // A case is selected without its size, and both sizes take turns.
    let case_of = |row: &Measurement<'_>| row.case.split('/').next().map(str::to_owned);
    measurements.retain(|row| options.wants_case(&case_of(row).unwrap_or_default(), row.clients));
    let all_cases = Options { cases: Vec::new(), ..options.clone() };
    let rows = take_turns_by(&all_cases, options.pick(3, 5), measurements, |one, other| {
        case_of(one) == case_of(other)
    })?;

    Report { bench: "lists", payload_bytes: None, rows, goals: Vec::new(), notes }.publish()
}

fn row_name(case: Case, articles: u64) -> String {
    format!("{}/{articles}", case.name())
}

/// Fails unless `servers`, which have the same articles, give the same answers, of which some are not empty.
async fn check_answers(case: Case, servers: &[ServerProcess]) -> Result<()> {
    let mut expected: Option<Vec<Value>> = None;
    for server in servers {
        let mut connection = Connection::open(server.address).await?;
        let mut random = Rng::with_seed(0);
        let mut answers = Vec::new();
        for number in 0..CHECKS {
            let request = case.request(server.articles, &mut random);
            let body = connection.call(request.as_bytes()).await?.body;
            let answer: Value = serde_json::from_slice(body)?;
            // Each subject has cursors of its own.
            let answer = if case == Case::Sum { answer } else { answer["items"].clone() };
            if let Some(other) = expected.as_ref().map(|expected| &expected[number]) {
                ensure!(answer == *other, "the answers differ:\n{request}{other}\n{answer}");
            }
            answers.push(answer);
        }
        let has_content = |answer: &Value| answer.is_u64() || answer.get(0).is_some();
        ensure!(answers.iter().any(has_content), "all answers of {} are empty", case.name());
        expected = Some(answers);
    }
    Ok(())
}

async fn round(
    case: Case,
    server: &ServerProcess,
    random: &mut Rng,
    time: Duration,
) -> Result<Figures> {
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        let connection = Connection::open(server.address).await?;
        let state = Arc::new(Mutex::new((connection, random.fork())));
        clients.push(Client { case, articles: server.articles, state });
    }
    load::run(&clients, time).await
}

/// Asks for random lists of one case. Its clones continue its sequence of requests.
#[derive(Clone)]
struct Client {
    case: Case,
    articles: u64,
    state: Arc<Mutex<(Connection, Rng)>>,
}

impl Writer for Client {
    async fn write(&mut self) -> Result<()> {
        let (connection, random) = &mut *self.state.lock().await;
        let request = self.case.request(self.articles, random);
        connection.call(request.as_bytes()).await.map(drop)
    }
}

/// A server in a child process, which is killed when dropped.
struct ServerProcess {
    subject: &'static str,
    articles: u64,
    address: SocketAddr,
    process: OwnedChild,
    _database: Option<Postgres>,
    _dir: tempfile::TempDir,
}

impl ServerProcess {
    fn start(subject: &'static str, articles: u64) -> Result<Self> {
        let address = SocketAddr::from(([127, 0, 0, 1], catga_fleet::free_port(1)));
        let dir = directory()?;
        let database = (subject == POSTGRES).then(|| Postgres::start(postgres_server::SETTINGS));
        let database = database.transpose()?;
        let process = Command::new(std::env::current_exe()?)
            .args(["articles", &address.to_string(), &articles.to_string()])
            .arg(dir.path())
            .args(database.as_ref().map(Postgres::url))
            .stdin(Stdio::piped())
            .spawn()
            .context("cannot start a server")?;
        let process = OwnedChild(process);
        Ok(Self { subject, articles, address, process, _database: database, _dir: dir })
    }

    /// A server listens once it has all articles.
    fn wait_until_filled(&mut self) -> Result<()> {
        while TcpStream::connect(self.address).is_err() {
            if let Some(status) = self.process.0.try_wait()? {
                bail!("the server of {} has ended: {status}", self.subject);
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }
}
