//! Erases personal data, and rotates its keys.

use std::path::Path;
use std::time::Duration;

use clap::Subcommand;
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::json;

use crate::client::Call;
use crate::node::{NodeApi, expect, rejection};
use crate::operator::encoded;
use crate::{Done, Output};

/// How long a node may take to answer. A rotation of a million keys takes about a minute.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The commands for personal data.
#[derive(Clone, Debug, Subcommand)]
#[non_exhaustive]
pub enum PeopleCommand {
    /// Erase a person: the personal data cannot be decrypted any more.
    Erase {
        /// The id of the person, as the program has written it. Join an id of several parts by `/`.
        person: String,
        /// The reason, which the journal keeps. It must have no personal data.
        #[arg(long)]
        reason: String,
    },
    /// Encrypt the keys of all people with the first root key of the leader.
    Rotate,
}

/// Runs `command` at the node `at`, whose token is in `data_dirs` or below it.
pub(crate) async fn run(
    command: PeopleCommand,
    at: &str,
    data_dirs: &Path,
    output: Output,
) -> Done {
    let mut api = NodeApi::new(at, TIMEOUT).await?;
    match command {
        PeopleCommand::Erase { person, reason } => {
            let (id, reason) = (encoded(&person), encoded(&reason));
            let call = Call::post(format!("/cluster/people/{id}/erase?reason={reason}"), &());
            expect(api.send_as_operator(call, data_dirs).await?, StatusCode::NO_CONTENT)?;
            output.write(&json!({ "erased": person }), || format!("{person} is erased"))
        }
        PeopleCommand::Rotate => {
            #[derive(Deserialize)]
            struct Rotated {
                rotated: u64,
            }
            let call = Call::post("/cluster/people/rotate", &());
            let answer = api.send_as_operator(call, data_dirs).await?;
            let rotated = answer.json::<Rotated>().filter(|_| answer.status == StatusCode::OK);
            let Rotated { rotated } = rotated.ok_or_else(|| rejection(&answer))?;
            output.write(&json!({ "rotated": rotated }), || format!("{rotated} keys are rotated"))
        }
    }
}
