//! Tells the user how to open the dashboard of the nodes on this machine.

use std::io::{self, IsTerminal};
use std::path::{self, Path};
use std::time::Duration;

use catga::Environment;
use catga_cli::client::{Call, Client};
use catga_operator_api::passes::NewPass;
use catga_operator_api::who_am_i::WhoAmI;

use crate::supervisor::leader::as_operator;
use crate::{Server, StatusAccess};

/// It exceeds the time for which a node tries to record a pass.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns a line about the dashboard of `server` for a welcome, or an empty text if it serves none.
///
/// The line has a link with a new pass if standard output is a terminal. Otherwise it has the command that prints
/// one, since logs must not contain a credential.
///
/// ```no_run
/// # async fn example(server: &catga_fleet::Server) {
/// print!("{}", catga_fleet::dashboard_line(server, &catga_fleet::StatusAccess::Open).await);
/// # }
/// ```
pub async fn dashboard_line(server: &Server, access: &StatusAccess) -> String {
    let of_process = Environment::of_process();
    let variables = match access {
        StatusAccess::Operator(variables) => variables,
        StatusAccess::Open => &of_process,
        StatusAccess::Closed => return String::new(),
    };
    let send = async |call| {
        let mut client = Client::new(vec![server.address()]).timeout(TIMEOUT);
        client.send(&as_operator(call, server, variables)?).await.ok()
    };
    let about = send(Call::get("/cluster/whoami")).await;
    let about = about.and_then(|answer| answer.json::<WhoAmI>());
    let Some(about) = about.filter(|about| about.has_page) else { return String::new() };
    let at = format!("http://localhost:{}", server.address().port());
    if io::stdout().is_terminal()
        && let Some(answer) = send(Call::post("/cluster/passes?name=launcher", &())).await
        && let Some(NewPass { pass, .. }) = answer.json()
    {
        return format!("  the dashboard  {at}/cluster/dashboard/#pass={pass}\n");
    }
    let options = server.options();
    // A program that `cargo run` has started is not in `PATH`.
    let program =
        if about.program == "catga" { "catga".to_owned() } else { quoted(&options.program) };
    let dir = quoted(&path::absolute(&options.dir).unwrap_or_else(|_| options.dir.clone()));
    format!("  the dashboard  `DATA_DIR={dir} {program} dashboard --at {at}` prints a link\n")
}

/// `path` as one word of a shell.
fn quoted(path: &Path) -> String {
    format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"))
}
