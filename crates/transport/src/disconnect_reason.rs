use crate::frame::ReadError;

/// Why a connection was closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DisconnectReason {
    #[error("{0}")]
    ConnectionLost(String),
    #[error("the peer shut down")]
    PeerShutdown,
    #[error("the peer stopped responding")]
    PeerTimeout,
    #[error("the peer violated the protocol: {0}")]
    ProtocolViolation(String),
    #[error("this node closed the connection")]
    ClosedLocally,
    /// The connection is too old, or the TLS keys have changed.
    #[error("the connection is being renewed")]
    Renewed,
    #[error("the name of the peer resolves to another address")]
    AddressChanged,
}

impl From<ReadError> for DisconnectReason {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Ended | ReadError::Truncated | ReadError::Stream(_) => {
                Self::ConnectionLost(error.to_string())
            }
            ReadError::Length { .. } | ReadError::Header | ReadError::Checksum => {
                Self::ProtocolViolation(error.to_string())
            }
        }
    }
}
