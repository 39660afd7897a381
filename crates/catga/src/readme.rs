//! Tests the examples in the README and the manual.
//!
//! They use all features, as a test of the whole workspace or one with `--all-features` has them.
#![cfg(all(
    feature = "kafka",
    feature = "otlp",
    feature = "passwords",
    feature = "personal",
    feature = "postgres",
    feature = "rabbitmq",
    feature = "redis",
    feature = "sqlite",
    feature = "https",
    feature = "tokens"
))]

macro_rules! pages {
    ($($name:ident: $path:literal,)*) => {
        $(#[doc = include_str!(concat!("../../../", $path))] struct $name;)*
    };
}

pages! {
    Readme: "README.md",
    Concepts: "docs/start/concepts.md",
    TutorialCommands: "docs/tutorial/1-commands.md",
    TutorialQueries: "docs/tutorial/2-queries.md",
    TutorialTests: "docs/tutorial/3-tests.md",
    TutorialSaga: "docs/tutorial/4-saga.md",
    TutorialSecondApplication: "docs/tutorial/6-second-application.md",
    ServicesAndEvents: "docs/guide/services-and-events.md",
    Versions: "docs/guide/versions.md",
    Reading: "docs/guide/reading.md",
    ReadModels: "docs/guide/read-models.md",
    Subscribers: "docs/guide/subscribers.md",
    Resilience: "docs/guide/resilience.md",
    Retries: "docs/guide/retries.md",
    Sagas: "docs/guide/sagas.md",
    Jobs: "docs/guide/jobs.md",
    Leases: "docs/guide/leases.md",
    Bridges: "docs/guide/bridges.md",
    Http: "docs/guide/http.md",
    History: "docs/guide/history.md",
    Retention: "docs/guide/retention.md",
    PersonalData: "docs/guide/personal-data.md",
    Modules: "docs/guide/modules.md",
    Microservices: "docs/guide/microservices.md",
    Shards: "docs/guide/shards.md",
    Testing: "docs/guide/testing.md",
    Authentication: "docs/guide/authentication.md",
    Serverless: "docs/operate/serverless.md",
    RecipePasswords: "docs/recipes/passwords.md",
    RecipeUniqueValue: "docs/recipes/unique-value.md",
    RecipeExpiringHold: "docs/recipes/expiring-hold.md",
    RecipeWebhook: "docs/recipes/webhook.md",
    RecipeReports: "docs/recipes/reports.md",
    RecipeOrderHistory: "docs/recipes/order-history.md",
    Tenants: "docs/guide/tenants.md",
    RecipeFindAPerson: "docs/recipes/find-a-person.md",
    RecipeGrowToShards: "docs/recipes/grow-to-shards.md",
}
