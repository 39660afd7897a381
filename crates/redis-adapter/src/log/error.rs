use catga_tape::{StoreError, StoreFailure};
use redis::{ErrorKind, RedisError};

use super::names::Names;
use crate::location::{Address, Location};
use crate::session::reason;

/// The commands that the log needs, as rules of `ACL SETUSER`.
const COMMANDS: &str =
    "+info +config|get +select +eval +exists +pttl +hget +hgetall +hset +@stream";

/// Within a script, a permission error has no code. These are its texts in Redis 7.0 and in later servers.
const DENIED_IN_SCRIPT: [&str; 2] = ["The user executing the script", "ACL failure in script"];

/// Classifies the error of a command. A script is not rolled back, so only errors before its first write count as
/// rejections. The server checks its memory only before that write
/// (<https://redis.io/docs/latest/develop/programmability/eval-intro/#execution-under-low-memory-conditions>).
pub(super) fn failed(error: &RedisError, location: &Location, names: &Names) -> StoreFailure {
    let code = error.code().unwrap_or_default();
    let why = reason(error);
    StoreFailure::Rejected(match code {
        "NOTAPE" => lost_stream(location, &why),
        "WRONGTYPE" => not_a_journal(location, names),
        "NOAUTH" => wrong_login(location, "it requires a password"),
        _ if code == "NOPERM" || DENIED_IN_SCRIPT.iter().any(|text| why.contains(text)) => {
            let user = location.login.user.as_deref().unwrap_or("default");
            let prefix = &names.prefix;
            StoreError::Unusable(format!(
                "Redis at {location}: {why}: let an administrator run `ACL SETUSER {user} ~{prefix}* {COMMANDS}`"
            ))
        }
        "OOM" => {
            StoreError::Full(format!("Redis at {location} is out of memory: raise its maxmemory"))
        }
        "READONLY" => StoreError::Unavailable(read_only(location)),
        "LOADING" | "BUSY" | "MASTERDOWN" | "MISCONF" | "NOREPLICAS" => {
            StoreError::Unavailable(format!("Redis at {location} is not ready: {why}"))
        }
        "DENIED" => StoreError::Unusable(format!(
            "Redis at {location} is in protected mode, and serves only its own machine: give it a password"
        )),
        _ => return StoreFailure::Unknown(format!("Redis at {location}: {why}")),
    })
}

/// The error of a connection that cannot be opened.
pub(super) fn not_connected(
    error: &RedisError,
    location: &Location,
    address: &Address,
) -> StoreError {
    let why = match location.service {
        Some(_) => format!("its primary {address}: {}", reason(error)),
        None => reason(error),
    };
    if error.kind() == ErrorKind::AuthenticationFailed {
        wrong_login(location, &why)
    } else if why.contains("Authentication required") {
        wrong_login(location, "it requires a password")
    } else if why.contains("DB index") || why.contains("'select'") || why.contains("SELECT") {
        StoreError::Unusable(format!(
            "Redis at {location}: {why}: check the database in Redis__Connection"
        ))
    } else if why.to_ascii_lowercase().contains("certificate") {
        StoreError::Unusable(format!(
            "TLS to Redis at {location}: {why}: check the host and the options `sslHost`, `cacert`, `cert` and \
             `key` in Redis__Connection"
        ))
    } else {
        // A server closes the connection, or stays silent, if only one side uses TLS.
        let tls = match (error.is_connection_refusal(), location.has_tls) {
            (true, _) => "",
            (false, false) => ", with rediss:// if it uses TLS",
            (false, true) => ", with redis:// if it does not use TLS",
        };
        StoreError::Unavailable(format!(
            "cannot reach Redis at {location} ({why}): start it, or set Redis__Connection{tls}"
        ))
    }
}

/// The error of keys that another program has written.
pub(super) fn not_a_journal(location: &Location, names: &Names) -> StoreError {
    StoreError::Unusable(format!(
        "the keys {}* at {location} are not a journal of Catga: set Catga__App to another name",
        names.prefix
    ))
}

pub(super) fn read_only(location: &Location) -> String {
    match location.service {
        Some(_) => {
            format!("the sentinels of Redis at {location} name a replica, as during a failover")
        }
        None => format!("Redis at {location} is a replica: name the primary in Redis__Connection"),
    }
}

fn wrong_login(location: &Location, why: &str) -> StoreError {
    let user = location.login.user.as_deref().unwrap_or("default");
    StoreError::Unusable(format!(
        "Redis at {location} refuses the user \"{user}\" ({why}): check the user and the password in \
         Redis__Connection"
    ))
}

/// The error of a running node whose stream is gone.
pub(super) fn lost_stream(location: &Location, key: &str) -> StoreError {
    StoreError::Missing(format!(
        "Redis at {location} has no stream {key}: bring its data back. Otherwise stop the nodes, and keep their \
         data directories for `backup --stopped` and `restore`"
    ))
}
