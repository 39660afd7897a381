//! The findings of a server whose program does its own authentication, mostly about requests that one with callers
//! would have refused. The program may mean to serve them, so it is only told.

use std::sync::Arc;

use catga_runtime::{Finding, FindingCode};

/// What was served, by the path of its route or the name of its command.
pub(crate) enum Exposure {
    Key(&'static str),
    ClientKey(Arc<str>),
    LostCookie,
}

impl Exposure {
    pub(crate) fn finding(&self) -> Finding {
        match self {
            Self::Key(command) => {
                let message = format!(
                    "a request without a principal has reached an earlier `{command}` by a key that can be guessed, \
                     and the call may be that of the program; use UUIDs as keys, give the program's calls a \
                     `.principal(…)`, or use `Routes::callers`"
                );
                FindingCode::KeyGuessable.finding(message).with("command", command)
            }
            Self::ClientKey(path) => {
                let message = format!(
                    "the handler of {path} has used the `Idempotency-Key` of its request as a key of the program, so \
                     another caller with that key gets the same answer; add `.context(caller.into())` to the call"
                );
                FindingCode::KeyShared.finding(message).with("path", path)
            }
            Self::LostCookie => FindingCode::CookieLost.finding(
                "a layer has given a cookie a new value at the recheck of an open stream, and no client gets that \
                 value; let the layer set no cookie for a request with the extension `Recheck`",
            ),
        }
    }
}
