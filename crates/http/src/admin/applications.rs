//! Resumes imports, hands a module over to one, and lists and removes the applications that copy events.

use axum::http::{Method, StatusCode};
use serde::Serialize;

use super::backup::{BackupDirectory, BackupMade};
use super::request::{AdminRequest, AdminRoute, Answer, done, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::response::reply::own_json;
use crate::schema::built_in::named;
use crate::schema::json::object;

pub(super) const ROUTES: &[AdminRoute] = &[
    (LOST, |it| Box::pin(lost(it))),
    (RESUME, |it| Box::pin(resume(it))),
    (HAND_OVER, |it| Box::pin(hand_over(it))),
    (IMPORTERS, |it| Box::pin(importers(it))),
    (FORGET, |it| Box::pin(forget(it))),
];

const LOST: BuiltIn = BuiltIn {
    path: "/cluster/imports/{application}/lost",
    name: "ShowImportLosses",
    summary: "Shows what this application or an imported one has lost, such as by a restore",
    role: Some(Role::Reader),
    params: &[("application", "The name of the import")],
    answer: "The lost `jobs`, the `undecided` ones, the `gaps` of these lists, the newly lost `steps`, and the number of lost `copiedEffects`",
    reply: Reply::Object,
    ..BuiltIn::FOR_OPERATORS
};

const RESUME: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/imports/{application}/resume",
    name: "ResumeImport",
    summary: "Lets sends, steps and the copy go on with the journal that the application has now",
    role: None,
    ..LOST
};

const WITH_SENDS: QueryParam = QueryParam::text(
    "withSends",
    "The sends whose names begin with this move too. It may be repeated; `none` moves none",
);

const HAND_OVER: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/imports/{application}/hand-over",
    name: "HandOverModule",
    summary: "Makes the backup from which a former module starts as the imported application, and moves its jobs there",
    query: &[WITH_SENDS],
    status: "201",
    answer: "The `backup` and its `backupDir`, the numbers of moved `sagas` and `sends`, and the `namedSendsLeft`",
    role: None,
    ..LOST
};

const IMPORTERS: BuiltIn = BuiltIn {
    path: "/cluster/importers",
    name: "ListImporters",
    summary: "Lists the applications that copy events",
    params: &[],
    answer: "`items`, each with `application` and the `position` up to which it has the events",
    reply: Reply::Named(named!(Importers, "CatgaImporters")),
    role: Some(Role::Viewer),
    ..LOST
};

const FORGET: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/importers/{application}",
    name: "ForgetImporter",
    summary: "Stops keeping events for an application that has not copied them",
    params: &[("application", "The name of the importer")],
    status: "204",
    answer: "The request is recorded",
    reply: Reply::Empty,
    role: None,
    ..LOST
};

async fn lost(request: &mut AdminRequest) -> Answer {
    let application = request.param("application");
    found(&request.checked()?.node.import(application.trim()).lost().await?)
}

async fn resume(request: &mut AdminRequest) -> Answer {
    let application = request.param("application");
    found(&request.checked()?.node.import(application.trim()).resume().await?)
}

async fn hand_over(request: &mut AdminRequest) -> Answer {
    let application = request.param("application");
    let prefixes = request.query.texts(WITH_SENDS.name);
    let import = request.checked()?.node.import(application.trim());
    let directory = BackupDirectory::of(request)?;
    let backups = directory.backups.clone();
    // The restore may run in another working directory.
    let dir = std::path::absolute(backups.dir()).ok().filter(|_| backups.objects().is_none());
    let dir = dir.unwrap_or_else(|| backups.dir().into());
    let mut prefixes: Vec<_> = prefixes.iter().map(String::as_str).collect();
    if prefixes == ["none"] {
        prefixes.clear();
    } else if let Err(error) = import.check_named_sends(&prefixes).await {
        return directory.answer(Err(error), request);
    }
    let made = import.hand_over(backups, &prefixes).await.map(|moved| {
        let reply = object! {
            "backup": BackupMade::from(moved.backup),
            "backupDir": dir.to_string_lossy(),
            "sagas": moved.sagas,
            "sends": moved.sends,
            "namedSendsLeft": moved.named_sends_left,
        };
        own_json(StatusCode::CREATED, &reply)
    });
    directory.answer(made, request)
}

/// The applications that copy events.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaImporters))]
struct Importers {
    /// In the order of their names.
    items: Vec<Importer>,
}

/// An application that copies events. Viewers get all of it.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaImporter))]
struct Importer {
    /// Its name.
    application: String,
    /// The position up to which it has the events.
    position: String,
}

async fn importers(request: &mut AdminRequest) -> Answer {
    let mut items = Vec::new();
    for (application, position) in request.checked()?.node.exports().importers().await? {
        items.push(Importer { application, position: position.to_string() });
    }
    found(&Importers { items })
}

async fn forget(request: &mut AdminRequest) -> Answer {
    let application = request.param("application");
    done(request.checked()?.node.exports().forget(application.trim()).await)
}
