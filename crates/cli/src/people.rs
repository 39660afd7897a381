//! Erases personal data, and rotates its keys.

use std::time::Duration;

use catga_operator_api::people::Rotated;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use hyper::StatusCode;
use serde_json::json;

use crate::Done;
use crate::client::Call;
use crate::operator::{Target, encoded};

/// How long a node may take to answer. A rotation of a million keys takes about a minute.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The commands for personal data.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum PeopleCommand {
    /// Erase a person: the personal data cannot be decrypted any more.
    Erase {
        /// The id of the person, as the program has written it. Join an id of several parts by `/`.
        person: String,
        /// The reason, which the journal keeps. It must have no personal data.
        #[arg(long)]
        reason: String,
        /// The tenant of the person.
        #[arg(long, value_parser = NonEmptyStringValueParser::new())]
        tenant: Option<String>,
    },
    /// Encrypt the keys of all people with the first root key of the leader.
    Rotate,
}

pub(crate) async fn run(command: PeopleCommand, target: &Target) -> Done {
    let mut api = target.connect_with(TIMEOUT).await?;
    let output = target.output;
    match command {
        PeopleCommand::Erase { person, reason, tenant } => {
            let id = encoded(&person);
            let reason = encoded(&reason);
            let mut path = format!("/cluster/people/{id}/erase?reason={reason}");
            if let Some(tenant) = tenant {
                path += &format!("&tenant={}", encoded(&tenant));
            }
            let call = Call::post(path, &());
            api.request(call, StatusCode::NO_CONTENT).await?;
            output.write(&json!({ "erased": person }), || format!("{person} is erased"))
        }
        PeopleCommand::Rotate => {
            let call = Call::post("/cluster/people/rotate", &());
            let reply = api.request(call, StatusCode::OK).await?.reply::<Rotated>()?;
            output.write(&reply.json, || format!("{} keys are rotated", reply.rotated))
        }
    }
}
