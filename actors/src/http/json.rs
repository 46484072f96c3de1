//! Reads the JSON in the bodies of requests.

use actix_web::error::{ErrorBadRequest, JsonPayloadError};
use actix_web::web::{JsonConfig, QueryConfig};

/// Returns the settings by which a body of another content type gets the status 400 that our API declares, and not 415.
pub fn json_config() -> JsonConfig {
    JsonConfig::default().error_handler(|error, _| match error {
        JsonPayloadError::ContentType => ErrorBadRequest(error),
        other => other.into(),
    })
}

/// Returns the settings for queries. The library's error names neither the parameter nor its value.
pub fn query_config() -> QueryConfig {
    QueryConfig::default().error_handler(|error, request| {
        let reason = error.to_string().replace("Query deserialize error: ", "");
        ErrorBadRequest(format!("invalid query '?{:.200}': {reason}\n", request.query_string()))
    })
}
