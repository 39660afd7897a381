//! A client of the order route. It allocates nothing for a request, so that the counts are those of the nodes.

use std::error::Error;
use std::io::Write;

use catga_host::Connection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::shop::NOTE_BYTES;

const KEY_HEADER: &str = "idempotency-key: ";

/// Places an order for each number, one after the other. The number makes its key and its customer.
pub(crate) async fn place_orders(
    mut connection: Connection,
    numbers: impl Iterator<Item = u32>,
) -> Result<(), Box<dyn Error>> {
    let note = "n".repeat(NOTE_BYTES);
    let body = format!(r#"{{"customer":"customer-000","quantity":2,"note":"{note}"}}"#);
    let request = format!(
        "POST /orders HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
         {KEY_HEADER}00000000-0000-4000-8000-000000000000\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let after = |text: &str| request.find(text).expect("it is in the request") + text.len();
    let (key, customer) = (after(KEY_HEADER), after("customer-"));
    let (mut request, mut answer) = (request.into_bytes(), Vec::with_capacity(1024));
    for number in numbers {
        write!(&mut request[key..], "{number:08x}")?;
        write!(&mut request[customer..], "{:03}", number % 100)?;
        connection.write_all(&request).await?;
        answer.clear();
        // The body is one flat object of JSON, and no header has a brace.
        while !answer.ends_with(b"}") {
            if connection.read_buf(&mut answer).await? == 0 {
                return Err("the node has closed the connection".into());
            }
            if !answer.iter().zip(b"HTTP/1.1 201").all(|(byte, expected)| byte == expected) {
                return Err(format!("the node answered {}", answer.escape_ascii()).into());
            }
        }
    }
    Ok(())
}
