//! `tidegate cluster init --secret`: keeps the certificates of a cluster in Kubernetes Secrets.

use super::{HEAD, INTERNAL_SETTINGS, LOCAL, check_host, url};
use crate::cluster::processes::kubernetes;
use tidegate::actors::cluster_client::new_secret;
use tidegate::actors::tls::CertificateRole;
use tidegate::config::Config;
use tidegate_cluster::authority::CertificateAuthority;
use tidegate_cluster::orchestrator::{Secret, Secrets};

/// Adds the missing files to the Secrets of the cluster `name`. Only `renew` replaces certificates.
pub(super) fn write(name: &str, hosts: &[String], renew: bool) -> Result<String, String> {
    check_host(name)
        .map_err(|_| format!("invalid name '{name}': expected letters, digits and hyphens"))?;

    let api = kubernetes::api(&Config::load().map_err(|error| error.to_string())?)?;
    let namespace = api.namespace.clone();
    let secrets = Secrets::open(api).map_err(|error| error.to_string())?;
    let (authority, token) = open_authority(&secrets, name)?;

    let add = |secret: &mut Secret, file: &str, role, names: &[String]| {
        // Certificates of a CA that was deleted are useless.
        if secret
            .insert("ca.pem".to_owned(), authority.certificate.clone())
            .is_some_and(|old| old != authority.certificate)
        {
            return Err(format!(
                "the Secrets of '{name}' have different CAs; restore {name}-authority, or delete all four and restart all pods"
            ));
        }

        if renew || !secret.contains_key(file) {
            secret.insert(
                file.to_owned(),
                authority.issue(role, names).map_err(|error| error.to_string())?,
            );
        }
        secret.entry("token".to_owned()).or_insert_with(|| token.clone());
        Ok(())
    };

    // Clients reach each JobManager through the Service that is named after the cluster.
    let service = ["", ".svc", ".svc.cluster.local"].map(|end| format!("{name}.{namespace}{end}"));
    secrets.update(&format!("{name}-jobmanager"), |secret| {
        hosts.iter().try_for_each(|host| {
            let names: Vec<_> = [host, name]
                .into_iter()
                .chain(LOCAL)
                .map(str::to_owned)
                .chain(service.clone())
                .collect();
            let pod = host.split('.').next().unwrap_or(host);
            add(secret, &format!("{pod}.pem"), CertificateRole::JobManager, &names)
        })
    })?;

    for (kind, role, settings) in other_roles(&service[1]) {
        secrets.update(&format!("{name}-{kind}"), |secret| {
            secret.entry("config.yaml".to_owned()).or_insert(format!("{HEAD}{settings}"));
            add(secret, "keystore.pem", role, &[])
        })?;
    }

    Ok(format!(
        "the Secrets {name}-jobmanager, {name}-taskmanager and {name}-client in {namespace} have their certificates\n"
    ))
}

/// Returns the name, the role and the settings of TaskManagers and clients.
fn other_roles(service: &str) -> [(&'static str, CertificateRole, String); 2] {
    let client = format!(
        "jobmanager.members: {}\n{}",
        url(service),
        INTERNAL_SETTINGS.replace("internal", "rest")
    );
    [
        (
            "taskmanager",
            CertificateRole::TaskManager,
            format!("log.format: json\n{INTERNAL_SETTINGS}"),
        ),
        ("client", CertificateRole::Client, client),
    ]
}

/// Returns the CA and the token of a cluster. Creates them if their Secret is missing.
fn open_authority(
    secrets: &Secrets,
    cluster: &str,
) -> Result<(CertificateAuthority, String), String> {
    let name = format!("{cluster}-authority");
    let mut secret = secrets.update(&name, |secret| {
        if secret.is_empty() {
            let (certificate, key) =
                CertificateAuthority::generate().map_err(|error| error.to_string())?;
            let token =
                new_secret().map_err(|error| format!("could not create a token: {error}"))?;
            let files = [("ca.pem", certificate), ("ca.key", key), ("token", token)];
            secret.extend(files.map(|(file, content)| (file.to_owned(), content)));
        }
        Ok(())
    })?;

    let mut take = |file| {
        secret
            .remove(file)
            .ok_or_else(|| format!("{file} not found in the Secret {name}; restore it"))
    };
    let authority = CertificateAuthority::from_pem(take("ca.pem")?, &take("ca.key")?)
        .map_err(|error| error.to_string())?;
    Ok((authority, take("token")?))
}
