//! Creates join tokens, with which new nodes get their certificates.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use catga::enrolment::{CreateJoinToken, JoinToken};
use clap::Subcommand;
use hyper::StatusCode;

use crate::Done;
use crate::certificates::CA;
use crate::client::Call;
use crate::node::{NodeApi, expect};
use crate::node_name::node_name;

/// The timeout of the request that registers a token.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The maximum time to live of a token.
const TTL_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// The commands about join tokens.
#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token for one new node and print it. Keep it secret: its holder can join as that node.
    Create {
        /// The name of the new node.
        #[arg(long, value_parser = node_name)]
        name: String,
        /// How long the token is valid, such as 90s, 30m, 1h or 7d.
        #[arg(long, default_value = "1h", value_parser = ttl)]
        ttl: Duration,
        /// Allow a current member to renew its certificate.
        #[arg(long)]
        renews: bool,
        /// The address of any node of the cluster. Of a list, the first that answers [env: CATGA_AT].
        #[arg(long, default_value_t = crate::node::default_at())]
        at: String,
        /// The certificate of the CA that the new node will trust [default: CLUSTER_TLS_CA, or
        /// certificates/ca.pem].
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
    },
}

pub(crate) async fn run(command: TokenCommand) -> Done {
    let TokenCommand::Create { name, ttl, renews, at, ca } = command;
    let given = &crate::config::settings().cluster.tls_ca;
    let ca = if ca.is_none() && given.is_set() { given.get() } else { Ok(ca) };
    let ca = ca?.unwrap_or_else(|| Path::new("certificates").join(CA));
    let pem = fs::read(&ca).map_err(|error| format!("{}: {error}", ca.display()))?;
    let token = JoinToken::make(&pem).map_err(|error| format!("{}: {error}", ca.display()))?;
    let creation = CreateJoinToken { renews, ..token.creation(name, ttl) };
    let call = Call::post("/cluster/join-tokens", &creation);
    let answer = NodeApi::new(&at, TIMEOUT).await?.send_as_operator(call).await?;
    if answer.status == StatusCode::NOT_FOUND {
        let or = if answer.problem().is_some() { "" } else { ", or a proxy has answered" };
        return Err(
            format!("{at} does not support join tokens: the cluster does not use TLS{or}").into()
        );
    }
    expect(answer, StatusCode::OK)?;
    writeln!(io::stdout(), "{}", token.reveal())?;
    Ok(true)
}

fn ttl(text: &str) -> Result<Duration, String> {
    let is_bounded = |ttl: &Duration| !ttl.is_zero() && *ttl <= TTL_MAX;
    let wrong = || "it must be between 1s and 7d".to_owned();
    duration(text).and_then(|ttl| Some(ttl).filter(is_bounded).ok_or_else(wrong))
}

/// A number and its unit.
fn duration(text: &str) -> Result<Duration, String> {
    let unit = text.char_indices().last().and_then(|(at, unit)| {
        let seconds = match unit {
            's' => 1,
            'm' => 60,
            'h' => 3600,
            'd' => 24 * 3600,
            _ => return None,
        };
        text[..at].parse::<u64>().ok()?.checked_mul(seconds)
    });
    let wrong = || "it must be a number of seconds, minutes, hours or days: 90s, 30m, 1h, 7d";
    unit.map(Duration::from_secs).ok_or_else(|| wrong().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_a_number_and_a_unit() {
        for (text, seconds) in [("90s", 90), ("30m", 1800), ("1h", 3600), ("7d", 604_800)] {
            assert_eq!(duration(text), Ok(Duration::from_secs(seconds)));
        }
        for text in
            ["", "h", "1", "1ä", "-1h", "1.5h", "99999999999999999999d", "18446744073709551615d"]
        {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
