use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use catga_fleet::{ServerOptions, Servers, StatusAccess, supervise};

use crate::members::Members;
use crate::settings::Settings;

/// Runs each node of a cluster in a process on this machine.
pub(crate) struct Runner {
    pub(crate) members: Members,
    /// The parent of the nodes' data directories.
    pub(crate) dir: PathBuf,
    /// The directory of the certificates, for TLS between the nodes.
    pub(crate) tls: Option<PathBuf>,
    /// What each node reads again.
    pub(crate) settings: Box<Settings>,
}

/// Runs the nodes until a signal comes or the majority is lost, and shuts them down.
pub(crate) async fn run(runner: Runner) -> Result<ExitCode, Box<dyn Error>> {
    let count = runner.members.all().len();
    let options = ServerOptions::cluster_of(count, std::env::current_exe()?, &runner.dir);
    let options = options.into_iter().map(|options| {
        let options = options.verbose();
        match &runner.tls {
            Some(dir) => options.tls(dir),
            None => options,
        }
    });
    let options = options.collect();
    let dir = std::path::absolute(&runner.dir).unwrap_or_else(|_| runner.dir.clone());
    let access = match (runner.settings.has_https(), runner.settings.has_callers()) {
        (true, _) => StatusAccess::Closed,
        (false, true) => StatusAccess::Operator(runner.settings.variables().clone()),
        (false, false) => StatusAccess::Open,
    };
    let servers = Servers::new(options, runner.members.first_port());
    supervise(servers, &dir, &access, |servers, leader| welcome(&runner, &dir, servers, leader))
        .await
}

fn welcome(runner: &Runner, dir: &Path, servers: &Servers, leader: Option<usize>) -> String {
    let (scheme, curl_scheme) =
        if runner.settings.has_https() { ("https", "https://") } else { ("http", "") };
    let members = runner.members.all();
    let count = members.len();
    let mut text = format!("The order service is running: {count} processes form one cluster.\n\n");
    for (number, member) in members.iter().enumerate() {
        let role = if Some(number) == leader { "   leader" } else { "" };
        let state = match servers.all()[number].pid() {
            Some(pid) => format!("process {pid}{role}"),
            None => "has exited".to_owned(),
        };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "  {}  {scheme}://localhost:{}   {state}", member.name, member.port);
    }
    let port = |number: usize| members[number].port;
    let (one, two, three) = (port(0), port(1), port(count - 1));
    let _ = write!(
        text,
        r#"
  the API        {scheme}://localhost:{one}/swagger-ui
  data and logs  {dir}/node1, {dir}/node1.log and so on

Place an order at one node, read it at another, and look up the leader:

  curl -i {curl_scheme}localhost:{one}/orders -H 'Content-Type: application/json' -H 'Idempotency-Key: a-1' \
       -d '{{"productId": "PROD-001", "quantity": 2, "customerId": "ann"}}'
  curl {curl_scheme}localhost:{two}/orders/customer/ann -H 'Catga-Read: linearizable'
  curl {curl_scheme}localhost:{three}/cluster/status

Kill the leader with `kill -9` and its process id: the other nodes continue, and it is restarted.
If a node exits on its own, its error is printed here, and the other nodes continue without it.
Ctrl-C drains and stops all nodes.
"#,
        dir = dir.display()
    );
    if runner.settings.has_callers() {
        text.push_str(
            "The settings have callers: send a token or an API key with each request, and no `customerId`.\n",
        );
    }
    text
}
