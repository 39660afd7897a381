//! The format of the query `catga.decrypt`, which asks a callee to decrypt one personal value.
//!
//! When an event is copied to another application, its personal data stays encrypted, and only the source application
//! has each person's key. The query and its reply are Protocol Buffers.

use bytes::Bytes;
use catga_vocabulary::Fault;
use prost::{DecodeError, Message};

/// The name of the query.
pub(crate) const NAME: &str = "catga.decrypt";

#[derive(Clone, PartialEq, Message)]
struct Decrypt {
    /// The id of the person, as it is stored.
    #[prost(string, tag = "1")]
    person: String,
    #[prost(bytes = "bytes", tag = "2")]
    encrypted: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Decrypted {
    /// `None` if the person was erased.
    #[prost(bytes = "bytes", optional, tag = "1")]
    text: Option<Bytes>,
}

pub(crate) fn encode_request(person: &str, encrypted: &Bytes) -> Bytes {
    Decrypt { person: person.to_owned(), encrypted: encrypted.clone() }.encode_to_vec().into()
}

/// Returns the id of the person and the encrypted value.
pub(crate) fn decode_request(body: Bytes) -> Result<(String, Bytes), Fault> {
    let request = Decrypt::decode(body)
        .map_err(|error| Fault::invalid(format!("malformed request: {error}")))?;
    Ok((request.person, request.encrypted))
}

pub(crate) fn encode_reply(text: Option<Vec<u8>>) -> Bytes {
    Decrypted { text: text.map(Bytes::from) }.encode_to_vec().into()
}

/// Returns the decrypted value; `None` if the person was erased.
pub(crate) fn decode_reply(body: Bytes) -> Result<Option<Bytes>, DecodeError> {
    Decrypted::decode(body).map(|reply| reply.text)
}
