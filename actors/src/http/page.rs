//! Serves the dashboard: three files that are compiled into the program. Their sources are in `actors/dashboard/`.

use super::head::get;
use actix_web::http::header;
use actix_web::{HttpResponse, web};

/// Path, type and content of each file.
const FILES: [(&str, &str, &str); 3] = [
    ("/", "text/html; charset=utf-8", include_str!("../../dashboard/dist/index.html")),
    (
        "/dashboard.js",
        "text/javascript; charset=utf-8",
        include_str!("../../dashboard/dist/dashboard.js"),
    ),
    (
        "/dashboard.css",
        "text/css; charset=utf-8",
        include_str!("../../dashboard/dist/dashboard.css"),
    ),
];

/// Lets the page load files only from this server, so that text in a record or a name can't run or send data elsewhere.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; \
     style-src 'self' 'unsafe-inline'; connect-src 'self'; img-src 'self' data:; base-uri 'none'; \
     form-action 'none'; frame-ancestors 'none'";

/// Returns `true` if a path belongs to the page, which needs no token.
pub fn is_page(path: &str) -> bool {
    FILES.iter().any(|(known, _, _)| *known == path)
}

/// Adds the files of the dashboard to a server.
pub fn routes(config: &mut web::ServiceConfig) {
    for (path, kind, content) in FILES {
        let answer = move || async move {
            HttpResponse::Ok()
                .content_type(kind)
                // The next version has other files at the same paths.
                .insert_header((header::CACHE_CONTROL, "no-cache"))
                .insert_header((header::X_CONTENT_TYPE_OPTIONS, "nosniff"))
                .insert_header((header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY))
                .body(content)
        };
        config.route(path, get().to(answer));
    }
}
