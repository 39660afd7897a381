//! The binary `catga`.

use std::process::ExitCode;

#[tokio::main]
async fn main() -> ExitCode {
    catga_cli::run_binary().await
}
