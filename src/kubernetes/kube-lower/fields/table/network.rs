//! The fields of Services, Ingresses and network policies.

use swarmr_kube_model::json::{is_zero, items, text};
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::INGRESS_CONTROLLER;

use crate::fields::rule::When::{Entry, Is, IsNot, Set, Test};
use crate::fields::rule::{FieldContext, Type, fields, note, refuse, warn};
use crate::network::annotations::{self, Treatment};

const NO_SOURCE_RANGES: &str = "a load balancer's ports are open to every address that reaches a node; \
    use an Ingress with the annotation nginx.ingress.kubernetes.io/allowlist-source-range, or a firewall";
const ANY_NODE: &str = "connections are balanced across the pods of all nodes";
const ONLY_ADDRESS: &str = "connections go to the address, whichever object this names";
const ONLY_IPV4: &str = "the pods' network has only IPv4; remove the field";

#[rustfmt::skip]
pub(super) const TYPES: &[Type] = &[
    fields("Service", "metadata spec", &[
        refuse("metadata.annotations", Entry("source ranges and internal load balancers, for the type `LoadBalancer`", restricts_load_balancer), NO_SOURCE_RANGES),
    ]),
    fields("ServiceSpec", "allocateLoadBalancerNodePorts clusterIP clusterIPs externalName ports publishNotReadyAddresses \
        selector sessionAffinity sessionAffinityConfig", &[
        note("type", "a `LoadBalancer` publishes its ports on every node, and lists the nodes on which none of them is in use; without such a node it is pending. Adding a taken port to a working one is refused"),
        warn("externalTrafficPolicy", Is(&["Local"]), "connections are balanced across the pods of all nodes, which see the client's address with either policy"),
        warn("internalTrafficPolicy", Is(&["Local"]), ANY_NODE),
        warn("trafficDistribution", Set, ANY_NODE),
        warn("healthCheckNodePort", Set, "every node accepts connections, so none answers health checks"),
        warn("loadBalancerClass", Set, "only the node ports are published, and the rest is left to the controller of that class"),
        warn("loadBalancerIP", Set, "a load balancer has the addresses of the nodes"),
        refuse("externalIPs", Set, "ports cannot be bound to chosen addresses; use the type LoadBalancer"),
        refuse("ipFamilies", Is(&["IPv6"]), ONLY_IPV4),
        refuse("ipFamilyPolicy", Is(&["RequireDualStack"]), ONLY_IPV4),
        refuse("loadBalancerSourceRanges", Test("unless `0.0.0.0/0` is among them", limits_sources), NO_SOURCE_RANGES),
    ]),
    fields("ServicePort", "name nodePort port targetPort", &[
        note("appProtocol", "for `kubernetes.io/h2c` and `grpc`, an Ingress uses HTTP/2 to the pods"),
        refuse("protocol", Is(&["SCTP"]), "only TCP and UDP are balanced; remove the port"),
    ]),
    fields("SessionAffinityConfig", "clientIP", &[]),
    fields("ClientIPConfig", "", &[
        warn("timeoutSeconds", IsNot(&["10800"]), "a client stays with its pod as long as the set of pods is unchanged"),
    ]),
    fields("Endpoints", "metadata", &[
        note("subsets", "for a Service without a selector, they are mirrored to EndpointSlices. [Some addresses](selector-services.md#servers-outside-the-cluster) get no connections"),
    ]),
    fields("EndpointSubset", "addresses notReadyAddresses ports", &[]),
    fields("EndpointAddress", "hostname ip nodeName", &[note("targetRef", ONLY_ADDRESS)]),
    fields("EndpointPort", "appProtocol name port protocol", &[]),
    fields("EndpointSlice", "endpoints metadata ports", &[
        warn("addressType", IsNot(&["IPv4"]), "only IPv4 addresses are backends; for a name, use a Service of the type ExternalName"),
    ]),
    fields("Endpoint", "addresses conditions deprecatedTopology hostname nodeName zone", &[note("targetRef", ONLY_ADDRESS), warn("hints", Set, ANY_NODE)]),
    fields("EndpointConditions", "ready", &[note("serving terminating", "an endpoint gets connections only while it is ready")]),
    fields("Ingress", "metadata spec", &[
        note("metadata.annotations", "these work with the prefix `nginx.ingress.kubernetes.io/` or `ingress.kubernetes.io/`: \
            `allowlist-source-range`, `whitelist-source-range`, `ssl-redirect`, `force-ssl-redirect`, `proxy-body-size`, \
            `proxy-read-timeout`, `affinity: cookie`, `backend-protocol` with `HTTP`, `GRPC`, `HTTPS` or `GRPCS`, and \
            [those for rewrites, redirects, rate limits and authentication](routes.md#annotations-of-ingresses)"),
        note("metadata.annotations", "with `cert-manager.io/cluster-issuer`, `cert-manager.io/issuer` or `kubernetes.io/tls-acme`, swarmr \
            [obtains the certificates](routes.md#certificates-of-ingresses) until cert-manager is installed or the Secret exists"),
        warn("metadata.annotations", Entry("`canary`", |key, it| annotations::marks_canary(key, text(it.value))),
            "a canary Ingress gets no requests"),
        warn("metadata.annotations", Entry("other settings of ingress controllers", |key, it| has_treatment(key, it, Treatment::Ignored)),
            "the built-in proxy does not have this setting"),
        refuse("metadata.annotations", Entry("other authentication, other address limits, firewalls, snippets, middlewares and TLS settings",
            |key, it| has_treatment(key, it, Treatment::Protective)),
            "the built-in proxy would serve the Ingress without this protection; remove the annotation, or install that controller and name its class"),
        refuse("metadata.annotations", Entry("`force-ssl-redirect` without `spec.tls`", forces_missing_tls),
            "only hosts with a certificate are redirected to HTTPS; add spec.tls, or remove the annotation"),
        refuse("metadata.annotations", Entry("malformed values of those that work", |key, it| has_treatment(key, it, Treatment::Malformed)),
            "the value is not valid; expected true or false, a size such as 8m, a whole number, or a list of address ranges, as the annotation requires"),
    ]),
    fields("IngressSpec", "rules", &[
        note("defaultBackend", "it serves the remaining paths of the Ingress's hosts, or all other hosts if there are no rules"),
        note("ingressClassName", "the built-in proxy serves Ingresses without a class, and those whose class has the controller \
            `swarmr.io/ingress`. Others are only stored, and none of these rows applies to them"),
        refuse("tls", Test("without a rule that has a host", has_tls_without_host),
            "only named hosts are served over HTTPS; add the host to the rules"),
    ]),
    fields("IngressTLS", "hosts", &[note("secretName", "without one, the cluster's CA issues the certificate")]),
    fields("IngressRule", "host http", &[]),
    fields("HTTPIngressRuleValue", "paths", &[]),
    fields("HTTPIngressPath", "backend", &[
        note("path pathType", "the type `ImplementationSpecific` means `Prefix`. Regular expressions other than [prefixes](routes.md#annotations-of-ingresses) are refused, and so is a path that another Ingress has, except within one Helm release"),
    ]),
    fields("IngressBackend", "service", &[refuse("resource", Set, "only Services can be backends; use service")]),
    fields("IngressServiceBackend", "name port", &[]),
    fields("ServiceBackendPort", "name number", &[]),
    fields("IngressClass", "metadata spec", &[]),
    fields("IngressClassSpec", "", &[
        warn("controller", IsNot(&[INGRESS_CONTROLLER]), "the Ingresses of this class are served only if that controller runs in the cluster"),
        warn("parameters", Set, "the built-in proxy has no parameters"),
    ]),
    fields("NetworkPolicy", "metadata spec", &[]),
    fields("NetworkPolicySpec", "podSelector policyTypes", &[
        note("ingress", "the requests of an Ingress come from the nodes' addresses in the network `kube`"),
        note("egress", "queries to the cluster's DNS are always allowed"),
    ]),
    fields("NetworkPolicyIngressRule", "from ports", &[]),
    fields("NetworkPolicyEgressRule", "ports to", &[]),
    fields("NetworkPolicyPeer", "ipBlock namespaceSelector podSelector", &[]),
    fields("NetworkPolicyPort", "endPort port protocol", &[]),
    fields("IPBlock", "cidr except", &[]),
];

fn has_treatment(key: &str, site: &FieldContext<'_>, treatment: Treatment) -> bool {
    annotations::treatment(key, text(site.value)) == treatment
}

fn forces_missing_tls(key: &str, site: &FieldContext<'_>) -> bool {
    key.ends_with("/force-ssl-redirect")
        && site.value == "true"
        && k8s::Ingress::new(site.parent).spec().tls().is_empty()
}

fn limits_sources(site: &FieldContext<'_>) -> bool {
    let ranges = items(site.value);
    !ranges.is_empty() && !ranges.iter().any(|it| text(it).trim() == "0.0.0.0/0")
}

/// Recognizes the annotations with which cloud providers keep a load balancer from the public.
fn restricts_load_balancer(key: &str, site: &FieldContext<'_>) -> bool {
    let value = text(site.value).trim();
    let is_about_balancer = key.contains("load-balancer") || key.contains("loadbalancer");
    let is_internal = value.eq_ignore_ascii_case("internal")
        || (key.ends_with("-internal") && !matches!(value, "" | "false"));
    let limits = [
        "source-ranges",
        "allow-rules",
        "security-groups",
        "firewall",
    ];
    let is_limited = limits.iter().any(|it| key.contains(it)) && !matches!(value, "" | "0.0.0.0/0");
    k8s::Service::new(site.parent).spec().type_() == "LoadBalancer"
        && is_about_balancer
        && (is_internal || is_limited)
}

fn has_tls_without_host(site: &FieldContext<'_>) -> bool {
    let mut rules = k8s::IngressSpec::new(site.parent).rules();
    !is_zero(site.value) && rules.all(|it| it.host().is_empty())
}
