//! Tests which credentials sign a request, and the messages for wrong ones. All requests go to a mock.

use crate::checkpoint_storage::bucket::*;
use crate::checkpoint_storage::s3_mock::{MockS3, Reaction};
use tidegate_engine::checkpoint::CheckpointStorage;

const CONFIG: &str = "\
[profile work] # ours\r
s3 =\r
  aws_session_token = nested \u{7}\r
region = eu-west-1\r
[profile admin]
role_arn = arn:aws:iam::1:role/admin
source_profile = work
[profile sso]
sso_session = company
";

const CREDENTIALS: &str = "\
[work]
; aws_access_key_id = old
AWS_ACCESS_KEY_ID=worker
aws_secret_access_key = c2VjcmV0==
";

/// Lists a bucket, with these variables and without keys. Returns the signature or the error.
fn outcome(server: &MockS3, url: &str, more: &[(&str, &str)]) -> String {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join(".aws");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("config"), CONFIG).unwrap();
    std::fs::write(folder.join("credentials"), CREDENTIALS).unwrap();

    let mut variables = server.environment();
    let defaults = [
        ("HOME", home.path().to_str().unwrap()),
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_REGION", ""),
    ];
    variables.extend(defaults.iter().chain(more).map(|&(name, value)| (name.into(), value.into())));

    match open_with(url, &variables).and_then(|storage| storage.list("")) {
        Ok(_) => server.authorization(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn credentials_are_chosen_as_by_amazons_tools_or_refused() {
    let server = MockS3::start();
    let (_, endpoint) =
        server.environment().into_iter().find(|(name, _)| name == "AWS_ENDPOINT").unwrap();
    let container = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*endpoint);
    let work = ("AWS_PROFILE", "work");

    for (variables, expected) in [
        (&[][..], "Credential=machine/"),
        (&[("AWS_ENDPOINT_URL_S3", "")], "Credential=machine/"),
        (&[work], "Credential=worker/"),
        (&[work], "/eu-west-1/"),
        (&[work, ("AWS_DEFAULT_REGION", "us-west-2")], "/us-west-2/"),
        (
            &[work, ("AWS_ACCESS_KEY_ID", "own\n"), ("AWS_SECRET_ACCESS_KEY", "s\n")],
            "Credential=own/",
        ),
        (&[("AWS_PROFILE", "wrok")], "profile 'wrok' not found"),
        (&[("AWS_PROFILE", "admin")], "has role_arn, which is not supported"),
        (&[("AWS_PROFILE", "sso")], "has sso_session, which is not supported"),
        (&[container, ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "t")], "needs its token in a file"),
        (&[("AWS_WEB_IDENTITY_TOKEN_FILE", "token")], "needs AWS_ROLE_ARN"),
        (&[("AWS_EC2_METADATA_DISABLED", "true")], "no keys and no profile"),
        (
            &[("AWS_ENDPOINT", endpoint.trim_start_matches("http://"))],
            "invalid AWS_ENDPOINT: expected a URL",
        ),
    ] {
        let outcome = outcome(&server, "s3://mock/job", variables);
        assert!(outcome.contains(expected), "{variables:?}: {outcome}");
    }
}

#[test]
fn refused_credentials_are_named() {
    for (status, code) in [(403, "AccessDenied"), (400, "ExpiredToken")] {
        let server = MockS3::start();
        server.react("GET", "", 1, Reaction::Status(status, code));
        let error = outcome(&server, "s3://mock/job", &[("AWS_PROFILE", "work")]);
        assert!(error.contains("the profile 'work'") && !error.contains("AWS_ENDPOINT"), "{error}");
    }
}

#[test]
fn azure_falls_back_to_the_managed_identity() {
    let server = MockS3::start();
    outcome(&server, "abfss://mock@shop.dfs.core.windows.net/job", &[]);
    assert_eq!(server.authorization(), "Bearer machine");
}

/// Google's client reads its metadata address from the process, so only tests with processes use it.
#[test]
fn no_value_of_a_variable_causes_a_panic() {
    let amazon = "AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN AWS_REGION AWS_ENDPOINT AWS_ENDPOINT_URL_S3 \
                  AWS_METADATA_ENDPOINT AWS_PROFILE AWS_CONFIG_FILE AWS_TIMEOUT AWS_USER_AGENT AWS_SERVER_SIDE_ENCRYPTION";
    let azure = "AZURE_STORAGE_ACCOUNT_NAME AZURE_STORAGE_ACCOUNT_KEY AZURE_STORAGE_TOKEN AZURE_STORAGE_SAS_TOKEN \
                 AZURE_STORAGE_ENDPOINT AZURE_MSI_ENDPOINT AZURE_CLIENT_ID AZURE_READ_TIMEOUT";
    let long = "a".repeat(70_000);
    let values = [
        "a\nb",
        "a b",
        "\u{e4}",
        "%",
        "a=<\"`>",
        "http://",
        "http://[",
        "xn--",
        "500000000000years",
        "/dev/zero",
        &long,
    ];

    let server = MockS3::start();
    for (url, names) in [("s3://mock/job", amazon), ("abfss://mock/job", azure)] {
        for name in names.split(' ') {
            for value in values {
                let variables = [
                    ("AWS_ACCESS_KEY_ID", "a"),
                    ("AWS_SECRET_ACCESS_KEY", "s"),
                    ("AZURE_STORAGE_ACCOUNT_NAME", "shop"),
                    (name, value),
                ];
                let ended = std::panic::catch_unwind(|| outcome(&server, url, &variables));
                assert!(ended.is_ok(), "{name}={value:.30}");
            }
        }
    }
}
