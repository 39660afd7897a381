use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use anyhow::{Result, ensure};

/// An HTTP server for responses that no real one gives on demand. It runs until the process ends.
#[derive(Debug)]
pub struct HttpStub(SocketAddr);

impl HttpStub {
    /// Passes the head and the body of each request to `respond`, which returns the whole response.
    ///
    /// # Errors
    /// When no port is free.
    pub fn start(respond: impl Fn(&str, &[u8]) -> Vec<u8> + Send + Sync + 'static) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (address, respond) = (listener.local_addr()?, Arc::new(respond));
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let respond = Arc::clone(&respond);
                thread::spawn(move || {
                    if let Ok((head, body)) = read_request(&stream) {
                        // The client may have left.
                        let _ = stream.write_all(&respond(&head, &body));
                    }
                });
            }
        });
        Ok(Self(address))
    }

    /// A response. Lines of headers may follow in `status`.
    pub fn response(status: &str, body: &str) -> Vec<u8> {
        let length = body.len();
        format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
            .into_bytes()
    }

    /// Its URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.0)
    }
}

fn read_request(stream: &TcpStream) -> Result<(String, Vec<u8>)> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") {
        ensure!(reader.read_line(&mut head)? > 0, "the request is incomplete");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.unwrap_or("0").parse()?];
    reader.read_exact(&mut body)?;
    Ok((head, body))
}
