mod api;
mod app;
mod seats;

use std::process::ExitCode;

use catga_fleet::Launcher;

const NAME: &str = env!("CARGO_PKG_NAME");

fn main() -> ExitCode {
    Launcher::parse(NAME, NAME).services(app::services).routes(app::routes).run()
}
