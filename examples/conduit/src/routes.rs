//! The paths of the API, and the body of its errors.

use catga::axum::http::StatusCode;
use catga::axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use catga::http::{Authentication, Rate, Routes, delete, get, path_segment, post, put};
use serde::Serialize;
use tower_http::cors::CorsLayer;
use utoipa::ToSchema;

use crate::{articles::*, comments::*, lists::*, login::*, profiles::*, users::*};

#[derive(Serialize, ToSchema)]
struct ErrorReply {
    errors: Errors,
}

#[derive(Serialize, ToSchema)]
struct Errors {
    body: Vec<String>,
}

pub fn routes() -> Routes {
    let location =
        |reply: &ArticleReply| format!("/api/articles/{}", path_segment(&reply.article.slug));
    // Sign-up, login and the settings compute a slow hash.
    let rate = Rate::per_second(5).burst(100);
    let register = post::<Register>().anonymous().rate(rate).created(|_| "/api/user".into());
    // Browsers send the whole resource back, and the specification ignores the body of a follow.
    let update_user = put::<UpdateUser>().ignore_unknown_fields().rate(rate);
    let edit = put::<Edit>().ignore_unknown_fields();
    let follow = post::<Follow>().ignore_unknown_fields();
    Routes::new("Conduit")
        .callers(Authentication::token("Token", authenticate))
        .error_body(|problem| ErrorReply { errors: Errors { body: problem.messages() } })
        .invalid_status(StatusCode::UNPROCESSABLE_ENTITY)
        .layer(CorsLayer::permissive().allow_headers([AUTHORIZATION, CONTENT_TYPE]))
        .open_api_page()
        .route("/api/users", register)
        .route("/api/users/login", post::<LogIn>().anonymous().rate(rate))
        .route("/api/user", get::<GetUser>().caller_is("viewer").token_is("token"))
        .route("/api/user", update_user.caller_is("viewer").token_is("token"))
        .route("/api/profiles/{username}", get::<GetProfile>().open().caller_is("viewer"))
        .route("/api/profiles/{username}/follow", follow.caller_is("viewer"))
        .route("/api/profiles/{username}/follow", delete::<Unfollow>().caller_is("viewer"))
        .route("/api/articles", get::<ListArticles>().open().caller_is("viewer"))
        .route("/api/articles", post::<Publish>().caller_is("viewer").created(location))
        .route("/api/articles/feed", get::<Feed>().caller_is("viewer"))
        .route("/api/articles/{slug}", get::<GetArticle>().open().caller_is("viewer"))
        .route("/api/articles/{slug}", edit.caller_is("viewer"))
        .route("/api/articles/{slug}", delete::<Delete>().caller_is("viewer"))
        .route("/api/articles/{slug}/favorite", post::<Favorite>().caller_is("viewer"))
        .route("/api/articles/{slug}/favorite", delete::<Unfavorite>().caller_is("viewer"))
        .route("/api/articles/{slug}/comments", get::<ListComments>().open().caller_is("viewer"))
        .route("/api/articles/{slug}/comments", post::<AddComment>().caller_is("viewer"))
        .route("/api/articles/{slug}/comments/{id}", delete::<DeleteComment>().caller_is("viewer"))
        .route("/api/tags", get::<ListTags>().open())
}
