//! Requests to a port of 127.0.0.1. Each returns the body of a response with a status of success.

use std::io::{self, BufRead, BufReader, Read, Write};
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

pub(crate) fn post_json(
    port: u16,
    path: &str,
    authorization: Option<&str>,
    json: &str,
) -> Result<String> {
    let caller = authorization.map(|value| format!("authorization: {value}\r\n"));
    let head = format!("{}content-type: application/json", caller.unwrap_or_default());
    let rest = format!("{head}\r\ncontent-length: {}\r\n\r\n{json}", json.len());
    send(port, &format!("POST {path}"), &rest)
}

pub(crate) fn post_empty(port: u16, path: &str) -> Result<String> {
    send(port, &format!("POST {path}"), "content-length: 0\r\n\r\n")
}

/// Reads the response to `request`, if possible without waiting for the close, which SeaweedFS may delay by minutes.
pub(crate) fn read_response(stream: TcpStream, request: &str) -> io::Result<Vec<u8>> {
    let (mut reader, mut response) = (BufReader::new(stream), Vec::new());
    while !response.ends_with(b"\r\n\r\n") && reader.read_until(b'\n', &mut response)? > 0 {}
    let head = String::from_utf8_lossy(&response).to_lowercase();
    if request.starts_with("HEAD") || head.split(' ').nth(1) == Some("204") {
        return Ok(response);
    }
    if head.contains("transfer-encoding: chunked") {
        while !response.ends_with(b"\r\n0\r\n\r\n") && reader.read_until(b'\n', &mut response)? > 0
        {
        }
        return Ok(response);
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.take(length.unwrap_or(u64::MAX)).read_to_end(&mut response)?;
    Ok(response)
}

fn send(port: u16, request: &str, rest: &str) -> Result<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.write_all(format!("{request} HTTP/1.0\r\nhost: localhost\r\n{rest}").as_bytes())?;
    let response = String::from_utf8(read_response(stream, request)?)?;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((&response, ""));
    ensure!(
        head.split(' ').nth(1).is_some_and(|status| status.starts_with('2')),
        "{request} has failed: {response}"
    );
    Ok(body.to_owned())
}
