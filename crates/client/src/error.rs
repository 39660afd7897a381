use std::time::Duration;
use std::{error, fmt};

use http::StatusCode;

/// Why a request has no response. The text has no secret, and not the URL of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// There was no connection. Only this error proves that no server has received the request.
    NotSent(String),
    /// The connection failed before the response was complete.
    Broken(String),
    /// The response was not complete within this time.
    TimedOut(Duration),
    /// The response was a redirect that is not safe to follow, or whose target cannot be reached.
    Redirect(String),
    /// The body of the response is over the limit.
    TooLarge {
        /// The status of the response.
        status: StatusCode,
        /// The limit.
        bytes_max: usize,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotSent(why) => write!(f, "cannot connect: {why}"),
            Self::Broken(why) => write!(f, "no response: {why}"),
            Self::TimedOut(time) => write!(f, "no response within {time:?}"),
            Self::Redirect(why) => f.write_str(why),
            Self::TooLarge { bytes_max, .. } => {
                write!(f, "the response is over the limit of {bytes_max} bytes")
            }
        }
    }
}

impl error::Error for Error {}

/// The innermost error. Those around it only name the step of the client.
pub(crate) fn reason(error: &(dyn error::Error + 'static)) -> String {
    #[cfg(feature = "tls")]
    if let Some(words) = catga_host::tls_client::explain(error) {
        return words;
    }
    let sources = std::iter::successors(Some(error), |error| (*error).source());
    sources.last().unwrap_or(error).to_string()
}
