//! The settings of tokens and certificates.

use crate::config::key::{Key, Kind, key};

pub(super) const KEYS: &[Key] = &[
    key("security.token-file", "", Kind::File, "File with the token of the cluster or of its user"),
    key(
        "security.sql.role",
        "admin",
        Kind::OneOf(&["admin", "submit"]),
        "Role that may start a new SQL script, which can read and write all files of the TaskManagers",
    ),
    key(
        "security.ssl.internal.enabled",
        "false",
        Kind::Flag,
        "Requires TLS with certificates between the processes of the cluster; `tidegate cluster init` creates them",
    ),
    key(
        "security.ssl.internal.keystore",
        "",
        Kind::File,
        "File with the certificate of this process and its key, as PEM",
    ),
    key(
        "security.ssl.internal.truststore",
        "",
        Kind::File,
        "File with the CA of the cluster, as PEM",
    ),
    key(
        "security.ssl.rest.enabled",
        "false",
        Kind::Flag,
        "Uses TLS for the REST API of JobManagers; always on with security.ssl.internal.enabled",
    ),
    key(
        "security.ssl.rest.authentication-enabled",
        "false",
        Kind::Flag,
        "Rejects clients without a certificate of the cluster; Flink's command line has none",
    ),
    key(
        "security.ssl.rest.keystore",
        "",
        Kind::File,
        "File with the certificate and key of a JobManager's address or of a client; if empty, security.ssl.internal.keystore",
    ),
    key(
        "security.ssl.rest.truststore",
        "",
        Kind::File,
        "File with the CA of the JobManagers' addresses; if empty, security.ssl.internal.truststore",
    ),
    key(
        "security.ssl.required",
        "true",
        Kind::Flag,
        "Refuses to listen without TLS where other machines can connect; set false behind a proxy or in a network that encrypts",
    ),
];
