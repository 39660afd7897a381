//! The program's asynchronous preparation of a node, such as a pool of connections.

use std::error::Error;
use std::pin::Pin;
use std::sync::Mutex;

use catga::{Builder, Catga, Config, Routes};
use catga_cli::Program;

use super::{Application, Launcher, settings};

type Prepared = Result<(Builder, Routes), Box<dyn Error>>;

pub(super) type Setup =
    Box<dyn FnOnce(Config, Builder, Routes) -> Pin<Box<dyn Future<Output = Prepared>>>>;

pub(super) type AfterSetup = Box<dyn Fn(Builder, Routes) -> (Builder, Routes)>;

impl Launcher {
    /// Sets a function that runs once before a node starts, and before `check`. It gets the
    /// [settings](Self::configured), and the results of [`services`](Self::services) and [`routes`](Self::routes). It
    /// adds the services and routes that need what it has awaited. An error ends the program.
    ///
    /// `doctor`, the other commands and the parent of a local cluster do not run it, so they work without a database.
    ///
    /// ```no_run
    /// # async fn connect(url: &str) -> std::io::Result<()> { Ok(()) }
    /// # fn services(builder: catga::Builder, pool: ()) -> catga::Builder { builder }
    /// #[derive(serde::Deserialize)]
    /// struct Shop { database_url: String }
    ///
    /// catga_fleet::Launcher::parse("shop", "shop")
    ///     .configured(catga::Config::loader().section::<Shop>("shop"))
    ///     .setup(async |config, builder, routes| {
    ///         let pool = connect(&config.section::<Shop>("shop")?.database_url).await?;
    ///         Ok((services(builder, pool), routes))
    ///     })
    ///     .run();
    /// ```
    pub fn setup(
        self,
        setup: impl AsyncFnOnce(Config, Builder, Routes) -> Result<(Builder, Routes), Box<dyn Error>>
        + 'static,
    ) -> Self {
        let boxed: Setup =
            Box::new(move |config, builder, routes| Box::pin(setup(config, builder, routes)));
        self.application.setup.replace(Some(boxed));
        self
    }
}

/// Returns the builder with all services of the program, and its `routes` after the setup.
pub(super) async fn run(application: &Application, config: &Config, routes: Routes) -> Prepared {
    let builder = (application.services)(Catga::builder());
    let prepared = match application.setup.take() {
        Some(setup) => setup(config.clone(), builder, routes).await?,
        None => (builder, routes),
    };
    Ok(application.after_setup.iter().fold(prepared, |(builder, routes), add| add(builder, routes)))
}

/// Gives `program` the services that the setup adds.
pub(super) async fn for_rehearsal(
    application: &Application,
    program: Program,
) -> Result<Program, Box<dyn Error>> {
    if application.setup.borrow().is_none() && application.after_setup.is_none() {
        return Ok(program);
    }
    let config =
        settings::load(application, &application.loader, application.variables(false)).config?;
    let (builder, _) = run(application, &config, (application.routes)()).await?;
    let builder = Mutex::new(Some(builder));
    Ok(program.rehearsing(move || {
        builder.lock().ok().and_then(|mut slot| slot.take()).expect("a command rehearses once")
    }))
}
