use std::error::Error;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::time::Duration;

use catga::{Environment, Limits, VariableError};

/// The environment variables, for `--help`.
pub(crate) const VARIABLES: &str = "\
Environment:
  CATGA_CONFIG    the file of settings, such as tokens, API keys, HTTPS, rate limits and traces; see
                  docs/configuration.md. The variables override it [catga.toml, if it exists]
  NODE_ID         run only this node in this process: node1, node2 and so on, or its host name in
                  CLUSTER_MEMBERS
  PORT            run only the node with this port; with --nodes 1 the port to listen on [5001]
  BIND            the IP address to listen on, with NODE_ID, PORT or --nodes 1 [localhost]
  DATA_DIR        the data directory of a node [data/{node id}]; a process that runs all nodes uses
                  DATA_DIR/{node id} for each
  CLUSTER_MEMBERS the addresses of all members, separated by commas [consecutive ports on this
                  machine]: http://10.0.0.1:5001,http://10.0.0.2:5002,http://10.0.0.3:5003
  CLUSTER_ADDRESS the address at which the other members reach this node, if CLUSTER_MEMBERS has
                  another; it requires NODE_ID. A node that joins members on other machines needs
                  it, unless BIND is a single address
  CLUSTER_SECRET  the secret that all nodes share; this or TLS is required if BIND makes the node
                  reachable from other machines
  XDG_STATE_HOME  where nodes with neither of them keep the shared secret of their user
                  [~/.local/state]
  CLUSTER_TLS_CA, CLUSTER_TLS_CERT, CLUSTER_TLS_KEY
                  the PEM files for TLS between the nodes
  CLUSTER_TLS_CA_KEY
                  the private key of the CA, on nodes that sign certificates for join tokens
  JOIN_TOKEN      the token with which `enroll` requests a certificate
  ADMIN_TOKEN     the token that authorizes operators. By default a node creates one in
                  DATA_DIR/admin-token or DATA_DIR/{node id}/admin-token, where `members`, `backup`
                  and `token` find it
  BACKUP_DIR      the directory for backups; without it, backups are disabled
  BACKUP_KEEP     how many of the newest backups are kept [all]
  KEYS_MAX        the maximum number of idempotency keys in memory, of 300 bytes each; keys in the
                  data directory have no limit [1000000]
  HTTP_IDLE_TIMEOUT
                  how long an idle connection is kept open: longer than the idle timeout of load
                  balancers [75s]
  DRAIN_WAIT      how long a node that shuts down still accepts connections, so that load balancers
                  notice [500ms]
  CORS_ORIGINS    the origins whose web pages may call the node from a browser, separated by commas:
                  https://shop.example,http://localhost:3000; * for all [none]
  TRUSTED_PROXIES the addresses or networks of proxies whose X-Forwarded-For names the client, for
                  rate limits [none]
  ENGINE_VERSION_MAX
                  the newest engine version that this node supports [the newest of this build]
  RUST_LOG        the log filter [info,openraft=error,async_nats=warn,catga_http::access=warn];
                  without the last part, each request is logged
  LOG_FORMAT      text, or json for one object on each line [text]
  SLOW_THRESHOLD  a command that takes this long is logged with its stages, and traced [250ms]
  OTEL_EXPORTER_OTLP_ENDPOINT
                  the collector that gets traces by OTLP over HTTP, such as http://localhost:4318
                  [none]; docs/telemetry.md has the other variables of OpenTelemetry";

/// The variables that only a cluster uses.
pub(crate) const CLUSTER_VARIABLES: [&str; 7] = [
    "CLUSTER_ADDRESS",
    "CLUSTER_MEMBERS",
    "CLUSTER_SECRET",
    "CLUSTER_TLS_CA",
    "CLUSTER_TLS_CA_KEY",
    "CLUSTER_TLS_CERT",
    "CLUSTER_TLS_KEY",
];

/// Returns the default limits, with the number of keys from `KEYS_MAX`. A node waits for a majority without a
/// time limit, because it may have no supervisor that restarts it.
pub(crate) fn limits(variables: &Environment) -> Result<Limits, VariableError> {
    let expected = "it must be a number of idempotency keys, such as 5000000";
    let mut limits = Limits::default();
    limits.start_wait = Duration::MAX;
    if let Some(keys) = variables.parse::<NonZeroUsize>("KEYS_MAX", expected)? {
        limits.keys = keys.get();
    }
    Ok(limits)
}

/// Returns the address at which the members reach a node that joins them: `CLUSTER_ADDRESS`, or the
/// single address in `BIND`, or localhost if all members are on this machine.
pub(crate) fn own_address(
    variables: &Environment,
    port: u16,
    members_are_local: bool,
) -> Result<String, Box<dyn Error>> {
    if let Some(address) = variables.text("CLUSTER_ADDRESS")? {
        return Ok(address);
    }
    match variables.bind()?.filter(|ip| !ip.is_unspecified()) {
        Some(ip) => Ok(format!("http://{}", SocketAddr::new(ip, port))),
        None if members_are_local => Ok(format!("http://localhost:{port}")),
        None => Err(format!(
            "the members in CLUSTER_MEMBERS may be on other machines: set CLUSTER_ADDRESS to the address \
             at which they reach this node, such as http://10.0.0.4:{port}"
        )
        .into()),
    }
}

#[cfg(test)]
mod tests {
    use catga::logging::FILTER;

    use super::*;

    #[test]
    fn help_has_all_variables_of_the_operating_guides() {
        let guides = [
            include_str!("../../../docs/operating.md"),
            include_str!("../../../docs/deploying.md"),
        ]
        .concat();
        let words = guides.split(|char: char| !(char.is_ascii_uppercase() || char == '_'));
        let variables: Vec<_> = words.filter(|word| word.trim_matches('_').contains('_')).collect();
        assert!(variables.len() > 9, "{variables:?}");
        for variable in variables {
            assert!(VARIABLES.contains(variable), "{variable}");
        }
    }

    #[test]
    fn help_has_the_default_log_filter() {
        assert!(VARIABLES.contains(&format!("[{FILTER}]")));
    }
}
