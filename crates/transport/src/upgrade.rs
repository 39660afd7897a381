use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::handshake::HandshakeError;

/// The token of the protocol in the `Upgrade` header.
const PROTOCOL: &str = "catga/1";

/// Limits the head of the response.
const HEAD_MAX: usize = 8 << 10;

const HEADERS_MAX: usize = 32;

/// Requests an HTTP upgrade from the server `host` on `stream`. Returns the bytes that follow its response.
pub(crate) async fn upgrade<S>(stream: &mut S, host: &str) -> Result<BytesMut, HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let request = format!(
        "GET /catga/peer HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: {PROTOCOL}\r\n\r\n"
    );
    let failed =
        |error: std::io::Error| HandshakeError::Failed(format!("HTTP upgrade failed: {error}"));
    stream.write_all(request.as_bytes()).await.map_err(failed)?;
    stream.flush().await.map_err(failed)?;
    let mut head = BytesMut::new();
    loop {
        if let Some(length) = parse_response(&head)? {
            return Ok(head.split_off(length));
        }
        if head.len() >= HEAD_MAX {
            return Err(HandshakeError::Rejected(format!(
                "the HTTP response head exceeds {HEAD_MAX} bytes"
            )));
        }
        let mut limited = (&mut *stream).take((HEAD_MAX - head.len()) as u64);
        if limited.read_buf(&mut head).await.map_err(failed)? == 0 {
            return Err(HandshakeError::Failed("HTTP upgrade failed: the stream ended".to_owned()));
        }
    }
}

/// The length of the response head if the server switches protocols, or `None` if the head is incomplete.
fn parse_response(bytes: &[u8]) -> Result<Option<usize>, HandshakeError> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let length = match response.parse(bytes) {
        Ok(httparse::Status::Complete(length)) => length,
        Ok(httparse::Status::Partial) => return Ok(None),
        Err(error) => {
            return Err(HandshakeError::Rejected(format!(
                "the peer sent an invalid HTTP response: {error}"
            )));
        }
    };
    let code = response.code.unwrap_or_default();
    if code != 101 {
        let reason = response.reason.unwrap_or_default();
        return Err(HandshakeError::Rejected(match code {
            404 => format!(
                "the server at this address is not a cluster member (it answered {code} {reason}): \
                 stop it, or correct the addresses of the members"
            ),
            _ => format!("the peer rejected the HTTP upgrade: {code} {reason}"),
        }));
    }
    let is_upgrade = |header: &&mut httparse::Header<'_>| {
        header.name.eq_ignore_ascii_case("upgrade") && header.value == PROTOCOL.as_bytes()
    };
    match response.headers.iter_mut().find(|header| is_upgrade(header)) {
        Some(_) => Ok(Some(length)),
        None => Err(HandshakeError::Rejected(format!("the peer did not switch to {PROTOCOL}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCEPTED: &str =
        "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: catga/1\r\n\r\n";

    async fn request(response: Vec<u8>) -> (Result<BytesMut, HandshakeError>, String) {
        let (mut here, mut there) = tokio::io::duplex(64 << 10);
        let server = async move {
            let mut request = vec![0; 1024];
            let length = there.read(&mut request).await.expect("a request");
            there.write_all(&response).await.expect("buffer space");
            String::from_utf8_lossy(&request[..length]).into_owned()
        };
        tokio::join!(upgrade(&mut here, "node2:5001"), server)
    }

    #[tokio::test]
    async fn bytes_after_the_response_are_returned() {
        let (result, request) = request([ACCEPTED.as_bytes(), b"\xcaTGA"].concat()).await;
        assert_eq!(result.as_deref(), Ok(&b"\xcaTGA"[..]));
        assert!(request.starts_with("GET /catga/peer HTTP/1.1\r\nHost: node2:5001\r\n"));
        assert!(request.contains("Upgrade: catga/1\r\n") && request.ends_with("\r\n\r\n"));
    }

    #[tokio::test]
    async fn other_responses_are_rejected_with_a_description() {
        let rejected = async |response: &[u8]| match request(response.to_vec()).await.0 {
            Err(HandshakeError::Rejected(why)) => why,
            other => panic!("{other:?}"),
        };
        let why = rejected(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n").await;
        assert!(why.contains("404 Not Found"), "{why}");
        assert!(rejected(b"+PONG\r\n\r\n").await.contains("HTTP"));
        let why = rejected(ACCEPTED.replace("catga/1", "websocket").as_bytes()).await;
        assert!(why.contains("catga/1"), "{why}");
        let endless = [&ACCEPTED.as_bytes()[..34], &vec![b'a'; HEAD_MAX]].concat();
        assert!(rejected(&endless).await.contains("8192"));
        assert!(matches!(
            request(b"HTTP/1.1 101 Sw".to_vec()).await.0,
            Err(HandshakeError::Failed(_))
        ));
    }
}
