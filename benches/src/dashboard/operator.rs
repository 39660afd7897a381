use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use anyhow::{Result, ensure};

/// A client of the operator routes of one node.
pub(super) struct Operator {
    pub(super) address: SocketAddr,
    pub(super) token: String,
}

impl Operator {
    pub(super) fn ask(&self, method: &str, path: &str) -> Result<()> {
        let (mut stream, token) = (TcpStream::connect(self.address)?, &self.token);
        let request = format!(
            "{method} /cluster/{path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {token}\r\n\
             content-length: 0\r\nconnection: close\r\n\r\n"
        );
        stream.write_all(request.as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        ensure!(answer.starts_with("HTTP/1.1 2"), "{method} /cluster/{path}: {answer}");
        Ok(())
    }
}
