//! Resumes imports, hands a module over to one, and lists and removes the applications that copy events.

use axum::http::{Method, StatusCode};
use catga_operator_api::List;
use catga_operator_api::applications::{HandOver, Importer};

use super::backup::{BackupDirectory, backup_reply};
use super::request::{AdminRequest, AdminRoute, Answer, done, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::response::reply::own_json;
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[
    (LOST, |request| Box::pin(lost(request))),
    (RESUME, |request| Box::pin(resume(request))),
    (HAND_OVER, |request| Box::pin(hand_over(request))),
    (IMPORTERS, |request| Box::pin(importers(request))),
    (FORGET, |request| Box::pin(forget(request))),
];

const LOST: BuiltIn = BuiltIn {
    path: "/cluster/imports/{application}/lost",
    name: "ShowImportLosses",
    summary: "Shows what this application or an imported one has lost, such as by a restore",
    role: Some(Role::Reader),
    params: &[("application", "The name of the import")],
    answer: "What is lost",
    reply: Reply::Named(named!(catga_operator_api::applications::Lost, "CatgaLost")),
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
    answer: "The backup, and what has moved",
    reply: Reply::Named(named!(HandOver, "CatgaHandOver")),
    role: None,
    ..LOST
};

const IMPORTERS: BuiltIn = BuiltIn {
    path: "/cluster/importers",
    name: "ListImporters",
    summary: "Lists the applications that copy events",
    params: &[],
    answer: "The applications, in the order of their names",
    reply: Reply::Named(named!(List<Importer>, "CatgaImporters")),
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
    let dir = match std::path::absolute(backups.dir()) {
        Ok(dir) if backups.objects().is_none() => dir,
        _ => backups.dir().into(),
    };
    let mut prefixes: Vec<_> = prefixes.iter().map(String::as_str).collect();
    if prefixes == ["none"] {
        prefixes.clear();
    } else if let Err(error) = import.check_named_sends(&prefixes).await {
        return directory.answer(Err(error), request);
    }
    let made = import.hand_over(backups, &prefixes).await.map(|moved| {
        let reply = HandOver {
            backup: backup_reply(moved.backup),
            backup_dir: dir.to_string_lossy().into_owned(),
            sagas: moved.sagas,
            sends: moved.sends,
            named_sends_left: moved.named_sends_left,
        };
        own_json(StatusCode::CREATED, &reply)
    });
    directory.answer(made, request)
}

async fn importers(request: &mut AdminRequest) -> Answer {
    let mut items = Vec::new();
    for (application, position) in request.checked()?.node.exports().importers().await? {
        items.push(Importer { application, position: position.to_string() });
    }
    found(&List { items })
}

async fn forget(request: &mut AdminRequest) -> Answer {
    let application = request.param("application");
    done(request.checked()?.node.exports().forget(application.trim()).await)
}
