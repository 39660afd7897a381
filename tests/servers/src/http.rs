//! Requests to a port of 127.0.0.1. Each returns the body of a response with a status of success.

use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpStream};

use anyhow::{Result, ensure};

pub(crate) fn get(port: u16, path: &str) -> Result<String> {
    send(port, &format!("GET {path}"), "\r\n")
}

pub(crate) fn post_form(port: u16, path: &str, form: &str) -> Result<String> {
    let kind = "content-type: application/x-www-form-urlencoded";
    let rest = format!("{kind}\r\ncontent-length: {}\r\n\r\n{form}", form.len());
    send(port, &format!("POST {path}"), &rest)
}

pub(crate) fn post_empty(port: u16, path: &str) -> Result<String> {
    send(port, &format!("POST {path}"), "content-length: 0\r\n\r\n")
}

fn send(port: u16, request: &str, rest: &str) -> Result<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.write_all(format!("{request} HTTP/1.0\r\nhost: localhost\r\n{rest}").as_bytes())?;
    let response = io::read_to_string(stream)?;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((&response, ""));
    ensure!(
        head.split(' ').nth(1).is_some_and(|status| status.starts_with('2')),
        "{request} has failed: {response}"
    );
    Ok(body.to_owned())
}
