use catga_tape::{StoreError, StoreFailure};
use mongodb::bson::Document;
use mongodb::error::{Error, ErrorKind};
use mongodb::options::Tls;

use super::names::Names;
use crate::location::Location;
use crate::server::Server;
use crate::topology::reason;

/// The codes of errors (<https://www.mongodb.com/docs/manual/reference/error-codes/>).
const UNAUTHORIZED: i32 = 13;
const COMMAND_NOT_FOUND: i32 = 59;
const VALIDATION_FAILED: i32 = 121;
/// The smaller tiers of Atlas refuse commands with it.
const ATLAS_ERROR: i32 = 8000;
pub(super) const DUPLICATE_KEY: i32 = 11_000;
const OUT_OF_DISK_SPACE: i32 = 14_031;

/// Returns the error of a command that was not sent, since no connection could be opened.
pub(super) fn not_connected(error: &Error, server: &Server) -> Option<StoreError> {
    let location = &server.location;
    match &*error.kind {
        ErrorKind::ServerSelection { .. } => Some(no_primary(server)),
        ErrorKind::Authentication { message, .. } => {
            let user = location.user().unwrap_or_default();
            Some(StoreError::Unusable(format!(
                "MongoDB at {location} refuses the user \"{user}\" ({message}): check the user, the password and \
                 `authSource` in Mongo__Connection"
            )))
        }
        ErrorKind::IncompatibleServer { message, .. } => {
            Some(StoreError::Unusable(format!("MongoDB at {location}: {message}")))
        }
        _ => None,
    }
}

/// True also if the server has logged a connection out, since its user was dropped and created again.
pub(super) fn is_unauthorized(error: &Error) -> bool {
    matches!(&*error.kind, ErrorKind::Command(error) if error.code == UNAUTHORIZED)
}

fn no_primary(server: &Server) -> StoreError {
    let location = &server.location;
    let members = server.topology.members();
    let why = members.join("; ");
    if members.is_empty() {
        StoreError::Unusable(format!(
            "no server at {location} is a member of the replica set that the URL names: start `mongod` with \
             `--replSet`, and check `replicaSet` in Mongo__Connection"
        ))
    } else if members.iter().all(|member| member.to_ascii_lowercase().contains("certificate")) {
        StoreError::Unusable(format!(
            "TLS to MongoDB at {location} ({why}): check the hosts and the options `tlsCAFile` and \
             `tlsCertificateKeyFile` in Mongo__Connection"
        ))
    } else {
        // A server closes the connection if only one side uses TLS.
        let tls = match location.url.tls {
            Some(Tls::Enabled(_)) => "without `tls=true` if it does not use TLS",
            _ => "with `tls=true` if it uses TLS",
        };
        StoreError::Unavailable(format!(
            "cannot reach a primary of MongoDB at {location} ({why}): start most of its members, or set \
             Mongo__Connection, {tls}"
        ))
    }
}

/// Classifies the error of a command that may have been sent.
pub(super) fn failed(error: &Error, location: &Location) -> StoreFailure {
    match &*error.kind {
        ErrorKind::Command(error) => refused(error.code, &error.message, location),
        _ => StoreFailure::Unknown(format!("MongoDB at {location}: {}", reason(error))),
    }
}

/// Classifies an error that the server has answered. A primary that steps down may have written first.
pub(super) fn refused(code: i32, message: &str, location: &Location) -> StoreFailure {
    StoreFailure::Rejected(match code {
        // The message quotes the command, with its records.
        UNAUTHORIZED => StoreError::Unusable(match location.user() {
            Some(user) => format!(
                "MongoDB at {location} does not let the user \"{user}\" use the journal: grant it the role \
                 `readWrite` in the database `{}`",
                location.database()
            ),
            None => format!(
                "MongoDB at {location} requires a login with the role `readWrite`: add the user and the password to \
                 Mongo__Connection"
            ),
        }),
        COMMAND_NOT_FOUND | ATLAS_ERROR => {
            StoreError::Unusable(format!("MongoDB at {location} refuses a command: {message}"))
        }
        VALIDATION_FAILED => StoreError::Unusable(format!(
            "a validator of MongoDB at {location} refuses the journal's documents: remove it with `collMod`"
        )),
        OUT_OF_DISK_SPACE => StoreError::Full(format!("MongoDB at {location} is full: {message}")),
        _ => {
            return StoreFailure::Unknown(format!(
                "MongoDB at {location}: {message} (code {code})"
            ));
        }
    })
}

/// The code and the message of an error within the answer to a write.
pub(super) fn code_and_message(error: &Document) -> (i32, &str) {
    (error.get_i32("code").unwrap_or_default(), error.get_str("errmsg").unwrap_or_default())
}

/// The error of collections that another program has written.
pub(super) fn not_a_journal(location: &Location, names: &Names) -> StoreError {
    StoreError::Unusable(format!(
        "the collections {}* at {location} are not a journal of Catga: set Catga__App to another name",
        names.prefix
    ))
}
