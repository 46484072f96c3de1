//! Logins that properties describe, as those of SQL's tables do: OIDC with librdkafka's names, and IAM with Java's.

use super::MECHANISM;
use super::renewal::Tokens;
use crate::kafka::{ClientSettings, KafkaError};
use rdkafka::ClientConfig;
use std::collections::BTreeMap;
use tidegate_engine::sync::Mutex;
#[cfg(feature = "kafka-logins")]
use {super::amazon::MskIam, super::oidc::Oidc, crate::kit::Tls};

const MECHANISM_PROPERTY: &str = "sasl.mechanism";
const METHOD: &str = "sasl.oauthbearer.method";
const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT_ID: &str = "sasl.oauthbearer.client.id";
const SECRET: &str = "sasl.oauthbearer.client.secret";
const GRANT: &str = "sasl.oauthbearer.grant.type";
const SCOPE: &str = "sasl.oauthbearer.scope";
const EXTENSIONS: &str = "sasl.oauthbearer.extensions";
const AUTHORITY: &str = "https.ca.location";
const REGION: &str = "aws.region";
const JAAS: &str = "sasl.jaas.config";

/// The properties that name a class of Java.
const HANDLERS: [&str; 2] =
    ["sasl.client.callback.handler.class", "sasl.login.callback.handler.class"];

/// The options of Amazon's login module that don't choose an identity.
const HARMLESS_OPTIONS: [&str; 4] =
    ["awsDebugCreds", "awsMaxRetries", "awsMaxBackOffTimeMs", "awsStsRegion"];

/// The properties of one login.
type Login = BTreeMap<&'static str, String>;

/// Returns the tokens of the login that the properties describe, and removes those that librdkafka doesn't know.
pub(crate) fn take_login(settings: &mut ClientSettings) -> Result<Option<Tokens>, KafkaError> {
    /// All tables and subtasks of a process share a token, because issuers limit their requests.
    static KNOWN: Mutex<BTreeMap<Login, Tokens>> = Mutex::new(BTreeMap::new());

    let is_set =
        |name, value: &str| settings.get(name).is_some_and(|set| set.eq_ignore_ascii_case(value));
    if !is_set("security.protocol", "SASL_SSL") && !is_set("security.protocol", "SASL_PLAINTEXT") {
        if is_set(METHOD, "oidc") && !is_built_in("oidc") {
            return Err(KafkaError::property("security.protocol", "OIDC needs it to be SASL_SSL"));
        }
        return Ok(None);
    }

    let login = match settings.get(MECHANISM_PROPERTY).unwrap_or("GSSAPI") {
        "AWS_MSK_IAM" => take_iam(settings)?,
        MECHANISM if has_handler_of_amazon(settings) => take_iam(settings)?,
        MECHANISM if is_set(METHOD, "oidc") && !is_built_in("oidc") => {
            if is_set(GRANT, "client_credentials") {
                settings.remove(GRANT);
            }
            let names = [METHOD, URL, CLIENT_ID, SECRET, SCOPE, EXTENSIONS, AUTHORITY];
            names.into_iter().filter_map(|name| Some((name, settings.remove(name)?))).collect()
        }
        MECHANISM
            if !is_set(METHOD, "oidc") && settings.get("sasl.oauthbearer.config").is_none() =>
        {
            let why = format_args!(
                "{MECHANISM} needs tokens; set '{METHOD}' to 'oidc', or use Sasl::token(..) in Rust"
            );
            return Err(KafkaError::property(MECHANISM_PROPERTY, why));
        }
        "GSSAPI" if !is_built_in("sasl_gssapi") => {
            let why = "this program has no Kerberos; choose PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM";
            return Err(KafkaError::property(MECHANISM_PROPERTY, why));
        }
        _ => return Ok(None),
    };

    let tokens = tokens_for(&login)?;
    Ok(Some(KNOWN.lock().entry(login).or_insert(tokens).clone()))
}

/// Returns `true` if the program has asked rdkafka for a feature that we leave out.
fn is_built_in(feature: &str) -> bool {
    let features = ClientConfig::new()
        .create_native_config()
        .and_then(|config| config.get("builtin.features"));
    features.is_ok_and(|features| features.contains(feature))
}

fn has_handler_of_amazon(settings: &ClientSettings) -> bool {
    let mut classes = HANDLERS.iter().filter_map(|name| settings.get(name));
    classes.any(|class| class.trim_end().ends_with("IAMOAuthBearerLoginCallbackHandler"))
}

fn take_iam(settings: &mut ClientSettings) -> Result<Login, KafkaError> {
    settings.property(MECHANISM_PROPERTY, MECHANISM);

    // Scripts for Flink name the classes of Amazon's library.
    for name in HANDLERS {
        settings.remove(name);
    }
    check_module(&settings.remove(JAAS).unwrap_or_default())?;

    let region = settings.remove(REGION).or_else(|| region_in(settings.servers()));
    let why = "the names of the brokers don't tell their region, so set this to it";
    Ok([(REGION, region.ok_or_else(|| KafkaError::property(REGION, why))?)].into())
}

/// Refuses the options of Amazon's login module that would choose another identity.
fn check_module(module: &str) -> Result<(), KafkaError> {
    let before_signs = module.rsplit('=').skip(1);
    let mut options = before_signs.filter_map(|text| text.split_whitespace().next_back());

    let why = if module.contains("awsRoleArn") {
        "no role can be assumed; give the role to the machine or the pod, or set the keys that `aws sts assume-role` prints"
    } else if options.all(|option| HARMLESS_OPTIONS.contains(&option)) {
        return Ok(());
    } else {
        "its options are not supported; choose the identity with AWS_PROFILE or the other variables of AWS"
    };
    Err(KafkaError::property(JAAS, why))
}

/// Returns the region in a name such as `boot-1.c2.kafka-serverless.eu-west-1.amazonaws.com`.
fn region_in(servers: &str) -> Option<String> {
    let (start, _) = servers.split_once(".amazonaws.com")?;
    let (service, region) = start.rsplit_once('.')?;
    (service.ends_with(".kafka") || service.ends_with(".kafka-serverless"))
        .then(|| region.to_owned())
}

#[cfg(feature = "kafka-logins")]
fn tokens_for(login: &Login) -> Result<Tokens, KafkaError> {
    if let Some(region) = login.get(REGION) {
        return Ok(Tokens::new(MskIam { region: region.clone() }));
    }

    let required =
        |name: &str| login.get(name).ok_or_else(|| KafkaError::property(name, "OIDC needs it"));
    let mut oidc = Oidc::new(required(URL)?, required(CLIENT_ID)?, required(SECRET)?);
    if let Some(scope) = login.get(SCOPE) {
        oidc = oidc.scope(scope);
    }
    if let Some(path) = login.get(AUTHORITY) {
        oidc = oidc.tls(Tls::new().authority(path));
    }

    let extensions = extensions_in(login.get(EXTENSIONS).map_or("", String::as_str));
    let invalid = || KafkaError::property(EXTENSIONS, "expected name=value,name=value");
    for (name, value) in extensions.ok_or_else(invalid)? {
        oidc = oidc.extension(name, value);
    }
    Ok(Tokens::new(oidc))
}

/// Reads `a=1,b=2,3`. A value may be a list, as that of Confluent's pools is.
#[cfg(feature = "kafka-logins")]
fn extensions_in(text: &str) -> Option<Vec<(&str, String)>> {
    let mut pairs: Vec<(&str, String)> = Vec::new();
    for piece in text.split_terminator(',').map(str::trim) {
        match piece.split_once('=') {
            Some((name, value)) => pairs.push((name.trim(), value.trim().to_owned())),
            None => pairs.last_mut()?.1 += &format!(",{piece}"),
        }
    }
    Some(pairs)
}

#[cfg(not(feature = "kafka-logins"))]
fn tokens_for(_: &Login) -> Result<Tokens, KafkaError> {
    let why = "this login needs the feature `kafka-logins` of tidegate; add it in Cargo.toml";
    Err(KafkaError::property(MECHANISM_PROPERTY, why))
}

#[cfg(test)]
#[cfg(feature = "kafka-logins")]
mod tests {
    use super::*;

    const IAM: (&str, &str) = (MECHANISM_PROPERTY, "AWS_MSK_IAM");
    const OIDC: [(&str, &str); 5] = [
        (MECHANISM_PROPERTY, MECHANISM),
        (METHOD, "OIDC"),
        (URL, "u"),
        (CLIENT_ID, "i"),
        (SECRET, "s"),
    ];

    fn login(properties: &[(&str, &str)]) -> Result<Option<Tokens>, KafkaError> {
        let mut settings = ClientSettings::new();
        settings.property("security.protocol", "sasl_ssl");
        properties.iter().for_each(|(name, value)| settings.property(*name, *value));
        take_login(&mut settings)
    }

    #[test]
    fn equal_logins_share_their_tokens() {
        let brokers =
            ("bootstrap.servers", "boot-1.c2.kafka-serverless.eu-west-1.amazonaws.com:9098");
        let by_name =
            login(&[IAM, brokers, ("sasl.jaas.config", "IAMLoginModule required;")]).unwrap();

        assert!(by_name == login(&[IAM, (REGION, "eu-west-1")]).unwrap());
        let handler = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
        let module = (JAAS, "OAuthBearerLoginModule required awsDebugCreds=true;");
        let in_java = [OIDC[0], brokers, module, (HANDLERS[0], handler), (HANDLERS[1], handler)];
        assert!(by_name == login(&in_java).unwrap());
        assert!(by_name != login(&[IAM, brokers, (REGION, "us-east-1")]).unwrap());
    }

    #[test]
    fn the_value_of_an_extension_may_be_a_list() {
        assert_eq!(
            extensions_in("a=1, b=2,3"),
            Some(vec![("a", "1".to_owned()), ("b", "2,3".to_owned())])
        );
    }

    #[test]
    fn a_login_that_can_not_work_is_refused() {
        for (properties, words) in [
            (&[][..], "no Kerberos"),
            (&OIDC[..1], "needs tokens"),
            (&OIDC[..4], "client.secret': OIDC needs it"),
            (&[&OIDC[..], &[(EXTENSIONS, "a")]].concat(), "name=value"),
            (&[OIDC[1], ("security.protocol", "SSL")], "SASL_SSL"),
            (&[IAM], "their region"),
            (&[IAM, (JAAS, "IAMLoginModule required awsRoleArn=x;")], "no role can be assumed"),
            (&[IAM, (JAAS, "IAMLoginModule required awsProfileName=x;")], "AWS_PROFILE"),
        ] {
            let error = login(properties).expect_err(words).to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
