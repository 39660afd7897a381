//! Gets the certificate of a new node with a join token.

use std::error::Error;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use catga::DomainError;
use catga::enrolment::{EnrolmentError, JoinRequest, JoinToken, NodeCertificate};
use catga::host::{read_text, saved_text};
use clap::Args;
use hyper::StatusCode;

use crate::certificates::{self, CA};
use crate::client::Call;
use crate::node::{NodeApi, expect};
use crate::node_name::node_name;
use crate::{Done, Program};

/// The timeout of the request for a certificate.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The arguments of `enroll`.
#[derive(Debug, Args)]
pub(crate) struct Enroll {
    /// The join token. Other users of the machine can read the arguments of a process: prefer JOIN_TOKEN or
    /// `--token-file`.
    token: Option<String>,
    /// A file that contains the token.
    #[arg(long, value_name = "FILE", conflicts_with = "token")]
    token_file: Option<PathBuf>,
    /// The address of a node that has the key of the CA. Of a list, the first that answers [env: CATGA_AT].
    #[arg(long, default_value_t = crate::node::default_at())]
    at: String,
    /// The name of the new node, for which the token was created.
    #[arg(long, value_parser = node_name)]
    name: String,
    /// The directory for ca.pem, NAME.pem and NAME.key.
    #[arg(long, value_name = "DIR", default_value = "certificates")]
    into: PathBuf,
}

pub(crate) async fn run(program: &Program, arguments: Enroll) -> Done {
    let token = JoinToken::parse(&given_token(&arguments)?)?;
    let Enroll { at, name, into, .. } = arguments;
    let file = |ending: &str| into.join(format!("{name}.{ending}"));
    let certificate = file("pem");
    let key = file("key");
    if certificate.exists() {
        return Err(
            format!("{} exists already, and is not overwritten", certificate.display()).into()
        );
    }
    fs::create_dir_all(&into).map_err(|error| format!("{}: {error}", into.display()))?;
    let cluster = program.cluster()?;
    let request = request(&token, &cluster, &name, key)?;
    let call = Call::post_encoded(JoinRequest::PATH, request.body());
    let answer = NodeApi::new(&at, TIMEOUT).await?.send(&call).await?;
    let answer = match expect(answer, StatusCode::OK) {
        // A cluster id that the program has set itself cannot be wrong.
        Err(why) if program.cluster.is_none() && why.code == EnrolmentError::NotSigned.code() => {
            Err(format!(
                "{why}; it was signed for the cluster `{cluster}`: set CLUSTER_ID as on the nodes"
            )
            .into())
        }
        answer => answer,
    }?;
    let NodeCertificate { ca_pem, certificate_pem, .. } = request.accept(&answer.body)?;
    trust(into.join(CA), &ca_pem)?;
    certificates::write(certificate, &certificate_pem, 0o644)?;
    let dir = into.display();
    writeln!(
        io::stdout(),
        "{dir} contains the certificate of {name}. Start {name} with NODE_ID={name} and\n\n  \
         CLUSTER_TLS_CA={dir}/{CA}\n  \
         CLUSTER_TLS_CERT={dir}/{name}.pem\n  \
         CLUSTER_TLS_KEY={dir}/{name}.key\n\n\
         If {name} is already a member, replace its files with these. It reads them without a restart."
    )?;
    Ok(true)
}

/// Builds the request for a certificate. Writes a new key to `key`, or reuses the key of an earlier attempt.
fn request(
    token: &JoinToken,
    cluster: &str,
    name: &str,
    key: PathBuf,
) -> Result<JoinRequest, Box<dyn Error>> {
    match read_text(&key) {
        Ok(pem) => {
            let again = token.request_again(cluster, name, &pem);
            Ok(again.map_err(|error| format!("{}: {error}", key.display()))?)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let request = token.request(cluster, name)?;
            certificates::write(key, &request.key_pem(), 0o600)?;
            Ok(request)
        }
        Err(error) => Err(format!("{}: {error}", key.display()).into()),
    }
}

/// Writes the certificate of the CA to `path`, unless that file has it.
fn trust(path: PathBuf, pem: &str) -> Result<(), Box<dyn Error>> {
    match read_text(&path) {
        Ok(known) if saved_text(pem.as_bytes()).as_ref() == Ok(&known) => Ok(()),
        Ok(_) => Err(format!(
            "{} contains another CA; choose another directory, or remove the file",
            path.display()
        )
        .into()),
        Err(_) => Ok(certificates::write(path, pem, 0o644)?),
    }
}

fn given_token(arguments: &Enroll) -> Result<String, String> {
    match (&arguments.token, &arguments.token_file) {
        (Some(token), _) => Ok(token.clone()),
        (None, Some(file)) => read_file(file),
        (None, None) => {
            let token = crate::config::variables().secret("JOIN_TOKEN");
            token.map_err(|error| error.to_string())?.ok_or_else(|| {
                "the join token is missing: set JOIN_TOKEN or --token-file".to_owned()
            })
        }
    }
}

fn read_file(path: &Path) -> Result<String, String> {
    read_text(path).map_err(|error| format!("{}: {error}", path.display()))
}
