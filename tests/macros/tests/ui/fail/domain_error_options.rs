//! Rejections with invalid codes and kinds.

use catga::prelude::*;

#[derive(Debug, serde::Serialize, serde::Deserialize, thiserror::Error, DomainError)]
enum PayError {
    #[error("no such order")]
    #[rejection(kind = Notfound)]
    NotFound,
    #[error("closed")]
    #[rejection(codes = "order.closed", retryable)]
    Closed,
}

fn main() {}
