//! S3, with credentials in the order of Amazon's tools. A kind that the library lacks is an error: it would silently use the
//! role of the machine instead.

use super::Cloud;
use super::profile::Profile;
use super::tolerance::Connector;
use super::variables::Variables;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider};
use object_store::{ClientOptions, ObjectStore, RetryConfig};
use std::sync::Arc;

/// Settings of a profile that need Amazon's own libraries.
const UNSUPPORTED: [&str; 5] =
    ["role_arn", "sso_session", "sso_start_url", "login_session", "credential_process"];

const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

pub(super) struct Amazon {
    builder: AmazonS3Builder,
    credentials: String,
}

impl Cloud for Amazon {
    const PREFIX: &str = "AWS_";
    const ADVICE: &str = "check AWS_ENDPOINT, AWS_REGION and the other variables that start with AWS_, and the bucket";

    fn configure(url: &str, environment: &Variables) -> Result<Self, String> {
        let profile = Profile::read(environment)?;
        let mut variables = environment.clone();
        let credentials = choose_credentials(&mut variables, &profile)?;

        if variables.first_of(&["AWS_REGION", "AWS_DEFAULT_REGION"]).is_none() {
            variables.set("AWS_REGION", profile.get("region"));
        }
        if variables.first_of(&ENDPOINTS).is_none() {
            if profile.get("services").is_some() {
                return Err(format!(
                    "the profile '{}' has its endpoints in a section `services`, which is not supported",
                    profile.name
                ));
            }
            variables.set("AWS_ENDPOINT_URL", profile.get("endpoint_url"));
        }
        if variables.get("AWS_METADATA_ENDPOINT").is_none() {
            let endpoint = environment.get("AWS_EC2_METADATA_SERVICE_ENDPOINT");
            variables.set("AWS_METADATA_ENDPOINT", endpoint.map(|url| url.trim_end_matches('/')));
        }

        let mut builder = AmazonS3Builder::new();
        for (key, value) in variables.settings(Self::PREFIX)? {
            builder = builder.with_config(key, value);
        }
        Ok(Amazon {
            builder: builder.with_bucket_name(url.trim_start_matches("s3://")),
            credentials,
        })
    }

    fn endpoint(&self) -> Option<String> {
        [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint]
            .iter()
            .find_map(|key| self.builder.get_config_value(key))
    }

    fn credentials(&self) -> String {
        self.credentials.clone()
    }

    fn client(
        &self,
        options: ClientOptions,
        retry: RetryConfig,
        connector: Connector,
    ) -> object_store::Result<Arc<dyn ObjectStore>> {
        let builder = self.builder.clone().with_client_options(options).with_retry(retry);
        Ok(Arc::new(builder.with_http_connector(connector).build()?))
    }
}

/// Returns the credentials that a client of S3 would use, for requests to Amazon's other services.
pub fn amazon_credentials(variables: &[(String, String)]) -> Result<AwsCredentialProvider, String> {
    crate::install_cryptography();
    let amazon = Amazon::configure("s3://any", &Variables::new(variables))?;
    let client = amazon.builder.build().map_err(|error| error.to_string())?;
    Ok(client.credentials().clone())
}

/// Returns the origin of the credentials. If that is the profile, copies them into `variables`.
fn choose_credentials(variables: &mut Variables, profile: &Profile) -> Result<String, String> {
    if let Some(name) = variables.first_of(&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]) {
        return Ok(name.to_owned());
    }

    let name = &profile.name;
    if profile.is_missing() {
        return Err(format!("profile '{name}' not found in ~/.aws/config and ~/.aws/credentials"));
    }
    if profile.get("web_identity_token_file").is_some() {
        for setting in ["web_identity_token_file", "role_arn", "role_session_name"] {
            variables.set(&format!("AWS_{}", setting.to_uppercase()), profile.get(setting));
        }
    } else if let Some(setting) = UNSUPPORTED.iter().find(|setting| profile.get(setting).is_some())
    {
        return Err(format!(
            "the profile '{name}' has {setting}, which is not supported; give the role to the machine or the pod, or set the \
             keys that `aws configure export-credentials --format env` prints"
        ));
    }

    if variables.get("AWS_WEB_IDENTITY_TOKEN_FILE").is_some() {
        let role = variables.get("AWS_ROLE_ARN").ok_or("a web identity needs AWS_ROLE_ARN")?;
        return Ok(format!("the web identity of {role}"));
    }
    if profile.get("aws_access_key_id").or(profile.get("aws_secret_access_key")).is_some() {
        for setting in ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"] {
            variables.set(&setting.to_uppercase(), profile.get(setting));
        }
        return Ok(format!("the profile '{name}'"));
    }
    Ok(role_of_platform(variables)?.to_owned())
}

fn role_of_platform(variables: &Variables) -> Result<&'static str, &'static str> {
    let is_true =
        |name| variables.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));

    if is_true("AWS_SKIP_SIGNATURE") {
        Ok("none, because of AWS_SKIP_SIGNATURE")
    } else if variables.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").is_some() {
        Ok("the role of the ECS task")
    } else if variables.get("AWS_CONTAINER_CREDENTIALS_FULL_URI").is_some() {
        match variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(_) => Ok("the identity of the pod"),
            None => Err(
                "AWS_CONTAINER_CREDENTIALS_FULL_URI needs its token in a file; name it in AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            ),
        }
    } else if is_true("AWS_EC2_METADATA_DISABLED") {
        Err(
            "there are no keys and no profile, and AWS_EC2_METADATA_DISABLED forbids the role of the machine",
        )
    } else {
        Ok("the role of the machine, as there are no keys and no profile")
    }
}
