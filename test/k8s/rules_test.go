package k8s

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// imageUser is the user in deploy/Containerfile, as TestImage checks.
const imageUser = 65532

// manifests holds the objects by kind.
type manifests struct {
	namespaces []*corev1.Namespace
	members    []*appsv1.StatefulSet
	workers    []*appsv1.Deployment
	services   []*corev1.Service
	budgets    []*policyv1.PodDisruptionBudget
	accounts   []*corev1.ServiceAccount
	roles      []*rbacv1.Role
	bindings   []*rbacv1.RoleBinding
	others     []runtime.Object
}

// rules checks that the objects are consistent with each other and with the program, which Kubernetes does not validate.
func (m *manifests) rules() (wrong problems) {
	if len(m.members) != 1 || len(m.workers) != 1 || len(m.namespaces) != 1 || len(m.budgets) != 1 || len(m.services) != 2 {
		wrong.add("%d sets of members, %d of workers, %d namespaces, %d disruption budgets, %d services",
			len(m.members), len(m.workers), len(m.namespaces), len(m.budgets), len(m.services))
		return wrong
	}
	if level := m.namespaces[0].Labels["pod-security.kubernetes.io/enforce"]; level != "restricted" {
		wrong.add("the namespace enforces %q", level)
	}
	headless, client := m.servicesByUse(&wrong)
	if headless == nil || client == nil {
		return wrong
	}
	m.memberRules(headless, &wrong)
	m.workerRules(client, &wrong)
	m.accountRules(&wrong)
	m.budgetRules(&wrong)
	m.otherRules(&wrong)
	return wrong
}

// servicesByUse checks the services against the members' pods.
func (m *manifests) servicesByUse(wrong *problems) (headless, client *corev1.Service) {
	pod := &m.members[0].Spec.Template
	for _, s := range m.services {
		if !labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(pod.Labels)) {
			wrong.add("service %s doesn't select the members", s.Name)
		}
		if labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(m.workers[0].Spec.Template.Labels)) {
			wrong.add("service %s selects the workers", s.Name)
		}
		for _, p := range s.Spec.Ports {
			if number := portNumber(pod.Spec.Containers[0], p.TargetPort); number != p.Port {
				wrong.add("service %s: port %d leads to %d of the container (%s)", s.Name, p.Port, number, p.TargetPort.String())
			}
		}
		if s.Spec.ClusterIP == corev1.ClusterIPNone {
			headless = s
		} else {
			client = s
		}
	}
	if headless == nil || client == nil {
		wrong.add("one service must be headless, the other not")
		return nil, nil
	}
	if !headless.Spec.PublishNotReadyAddresses {
		wrong.add("service %s: members that aren't ready can't find one another", headless.Name)
	}
	if client.Spec.PublishNotReadyAddresses {
		wrong.add("service %s: clients are sent to members that aren't ready", client.Name)
	}
	return headless, client
}

// portNumber returns the number of a container's port, or 0 if it has no such port.
func portNumber(c corev1.Container, target intstr.IntOrString) int32 {
	for _, p := range c.Ports {
		if p.Name == target.StrVal || p.ContainerPort == target.IntVal {
			return p.ContainerPort
		}
	}
	return 0
}

func (m *manifests) memberRules(headless *corev1.Service, wrong *problems) {
	set := m.members[0]
	pod := &set.Spec.Template.Spec
	if set.Spec.ServiceName != headless.Name {
		wrong.add("serviceName is %s, the headless service %s", set.Spec.ServiceName, headless.Name)
	}
	if set.Spec.PodManagementPolicy != appsv1.ParallelPodManagement {
		wrong.add("podManagementPolicy: members that are started one by one never get a majority")
	}
	if n := *set.Spec.Replicas; n%2 == 0 || n < 3 {
		wrong.add("%d members", n)
	}
	if kept := set.Spec.PersistentVolumeClaimRetentionPolicy; kept.WhenDeleted != appsv1.RetainPersistentVolumeClaimRetentionPolicyType ||
		kept.WhenScaled != appsv1.RetainPersistentVolumeClaimRetentionPolicyType {
		wrong.add("the data is deleted with the set")
	}
	podRules(set.Name, &set.Spec.Template, wrong)
	if pod.SecurityContext.FSGroup == nil || *pod.SecurityContext.FSGroup != imageUser {
		wrong.add("%s: the volume isn't the user's", set.Name)
	}
	if set.Spec.MinReadySeconds < 1 || *pod.TerminationGracePeriodSeconds < 20 || *pod.TerminationGracePeriodSeconds > 60 {
		wrong.add("%s: minReadySeconds %d, terminationGracePeriodSeconds %d", set.Name, set.Spec.MinReadySeconds, *pod.TerminationGracePeriodSeconds)
	}
	c := pod.Containers[0]
	probeRules(c, wrong)
	if !slices.Contains(c.Args, "--insecure") {
		credentialRules(set.Name, pod, []string{"ca.crt", "tls.crt", "tls.key", "token"}, wrong)
	}
	if l := c.Lifecycle; l == nil || l.PreStop == nil || l.PreStop.Sleep == nil || l.PreStop.Sleep.Seconds < 5 ||
		l.PreStop.Sleep.Seconds+30 > *pod.TerminationGracePeriodSeconds {
		wrong.add("%s: clients are sent to a member that has stopped, or it has no time to stop after preStop", set.Name)
	}

	flags := flagsOf(c)
	ports := map[string]string{"--api-addr": "api", "--raft-addr": "raft", "--http-addr": "http"}
	for flag, name := range ports {
		if want := fmt.Sprintf(":%d", portNumber(c, intstr.FromString(name))); flags[flag] != want {
			wrong.add("%s is %s, port %s %s", flag, flags[flag], name, want)
		}
	}
	under := headless.Name + ".$(POD_NAMESPACE).svc"
	for flag, want := range map[string]string{
		"--node-id": "$(POD_NAME)", "--advertise-host": "$(POD_NAME)." + under, "--join": under,
		"--bootstrap-expect": strconv.Itoa(int(*set.Spec.Replicas)),
	} {
		if flags[flag] != want {
			wrong.add("%s is %q, want %q", flag, flags[flag], want)
		}
	}
	claims := set.Spec.VolumeClaimTemplates
	if len(claims) != 1 || mounted(c, flags["--data-dir"]) != claims[0].Name {
		wrong.add("--data-dir %s isn't on the claimed volume", flags["--data-dir"])
	}
	if name := mounted(c, "/tmp"); !slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == name && v.EmptyDir != nil }) {
		wrong.add("%s: there is no temporary directory, in which backups are test-restored", set.Name)
	}
}

// credentialRules checks that a container mounts exactly the credential files in want.
func credentialRules(owner string, pod *corev1.PodSpec, want []string, wrong *problems) {
	c := pod.Containers[0]
	i := slices.IndexFunc(c.Env, func(v corev1.EnvVar) bool { return v.Name == "ROWLOCK_CREDENTIALS_DIR" })
	if i < 0 {
		wrong.add("%s: ROWLOCK_CREDENTIALS_DIR isn't set", owner)
		return
	}
	var files []string
	for _, v := range pod.Volumes {
		if v.Name != mounted(c, c.Env[i].Value) || v.Projected == nil {
			continue
		}
		if mode := v.Projected.DefaultMode; mode == nil || *mode != 0o440 {
			wrong.add("%s: others than the container's user may read the credentials", owner)
		}
		for _, source := range v.Projected.Sources {
			for _, item := range source.Secret.Items {
				files = append(files, item.Path)
			}
		}
	}
	if slices.Sort(files); !slices.Equal(files, want) {
		wrong.add("%s: its credentials are %v, want %v", owner, files, want)
	}
}

// mounted returns the name of the volume at path, or "" if there is none.
func mounted(c corev1.Container, path string) string {
	for _, v := range c.VolumeMounts {
		if v.MountPath == path {
			return v.Name
		}
	}
	return ""
}

func probeRules(c corev1.Container, wrong *problems) {
	for name, p := range map[string]struct {
		probe *corev1.Probe
		path  string
	}{"startup": {c.StartupProbe, "/healthz"}, "liveness": {c.LivenessProbe, "/healthz"}, "readiness": {c.ReadinessProbe, "/readyz"}} {
		if p.probe == nil || p.probe.HTTPGet == nil {
			wrong.add("no %s probe over HTTP", name)
			continue
		}
		if get := p.probe.HTTPGet; get.Path != p.path || portNumber(c, get.Port) != 7302 {
			wrong.add("the %s probe asks %s of port %s", name, get.Path, get.Port.String())
		} else if secured := !slices.Contains(c.Args, "--insecure"); secured != (get.Scheme == corev1.URISchemeHTTPS) {
			wrong.add("the %s probe speaks %s", name, get.Scheme)
		}
	}
	if s := c.StartupProbe; s != nil && s.PeriodSeconds*s.FailureThreshold < 600 {
		wrong.add("a start may take only %d s", s.PeriodSeconds*s.FailureThreshold)
	}
}

func (m *manifests) workerRules(client *corev1.Service, wrong *problems) {
	d := m.workers[0]
	podRules(d.Name, &d.Spec.Template, wrong)
	switch args := m.members[0].Spec.Template.Spec.Containers[0].Args; {
	case slices.Contains(args, "--insecure"):
	case slices.Contains(args, "--tls-require-client-cert"):
		credentialRules(d.Name, &d.Spec.Template.Spec, []string{"ca.crt", "tls.crt", "tls.key", "token"}, wrong)
	default:
		credentialRules(d.Name, &d.Spec.Template.Spec, []string{"ca.crt", "token"}, wrong)
	}
	flags := flagsOf(d.Spec.Template.Spec.Containers[0])
	if want := client.Name + ".$(POD_NAMESPACE).svc:7300"; flags["--addr"] != want || !hasPort(client, 7300) {
		wrong.add("--addr is %s, the service's %s", flags["--addr"], want)
	}
	c := d.Spec.Template.Spec.Containers[0]
	if p := c.ReadinessProbe; p == nil || fmt.Sprintf(":%d", portNumber(c, p.HTTPGet.Port)) != flags["--metrics-addr"] ||
		d.Spec.MinReadySeconds < 1 || d.Spec.Strategy.RollingUpdate.MaxUnavailable.String() != "0" {
		wrong.add("%s: a broken worker can replace a working one", d.Name)
	}
	grace, err := time.ParseDuration(flags["--grace-period"])
	if stop := time.Duration(*d.Spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second; err != nil || stop < grace+10*time.Second {
		wrong.add("%s: %s to stop, with tasks that may go on for %s (%v)", d.Name, stop, grace, err)
	}
}

// accountRules checks that the only permission granted is for the members to read the StatefulSet that --statefulset names.
func (m *manifests) accountRules(wrong *problems) {
	set := m.members[0]
	account := set.Spec.Template.Spec.ServiceAccountName
	if m.workers[0].Spec.Template.Spec.ServiceAccountName != "" {
		wrong.add("the workers have a service account")
	}
	followed := flagsOf(set.Spec.Template.Spec.Containers[0])["--statefulset"]
	if followed == "" && account == "" && len(m.accounts)+len(m.roles)+len(m.bindings) == 0 {
		return
	}
	if len(m.accounts) != 1 || len(m.roles) != 1 || len(m.bindings) != 1 {
		wrong.add("%d service accounts, %d roles, %d bindings", len(m.accounts), len(m.roles), len(m.bindings))
		return
	}
	if want := "$(POD_NAMESPACE)/" + set.Name; followed != want || m.accounts[0].Name != account {
		wrong.add("--statefulset is %q, want %q; the members' account is %q, and there is %q", followed, want, account, m.accounts[0].Name)
	}
	may := []rbacv1.PolicyRule{{APIGroups: []string{"apps"}, Resources: []string{"statefulsets"}, ResourceNames: []string{set.Name}, Verbs: []string{"get"}}}
	if !reflect.DeepEqual(m.roles[0].Rules, may) {
		wrong.add("the members may do %v, and need %v", m.roles[0].Rules, may)
	}
	b := m.bindings[0]
	if len(b.Subjects) != 1 || b.Subjects[0].Name != account || b.Subjects[0].Kind != "ServiceAccount" || b.RoleRef.Name != m.roles[0].Name || b.RoleRef.Kind != "Role" {
		wrong.add("the role is bound to others: %+v", b)
	}
}

func hasPort(s *corev1.Service, number int32) bool {
	return slices.ContainsFunc(s.Spec.Ports, func(p corev1.ServicePort) bool { return p.Port == number })
}

// podRules checks the rules that apply to every pod.
func podRules(owner string, template *corev1.PodTemplateSpec, wrong *problems) {
	pod := &template.Spec
	if pod.EnableServiceLinks == nil || *pod.EnableServiceLinks {
		wrong.add("%s: enableServiceLinks sets ROWLOCK_… variables, which are settings", owner)
	}
	if token := pod.AutomountServiceAccountToken; token == nil || *token != (pod.ServiceAccountName != "") {
		wrong.add("%s: the pod gets a token for the API server that it has no use for, or none", owner)
	}
	if u := pod.SecurityContext.RunAsUser; u == nil || *u != imageUser {
		wrong.add("%s: it doesn't run as the image's user", owner)
	}
	spread := false
	for _, c := range pod.TopologySpreadConstraints {
		s, err := metav1.LabelSelectorAsSelector(c.LabelSelector)
		if err != nil || !s.Matches(labels.Set(template.Labels)) {
			wrong.add("%s: topology spread over %s selects other pods", owner, c.TopologyKey)
		}
		if c.WhenUnsatisfiable != corev1.ScheduleAnyway {
			wrong.add("%s: a small cluster has no place for the pods", owner)
		}
		spread = spread || c.TopologyKey == corev1.LabelHostname
	}
	if !spread {
		wrong.add("%s: the pods aren't spread over nodes", owner)
	}
	for _, c := range pod.InitContainers {
		if c.RestartPolicy == nil || *c.RestartPolicy != corev1.ContainerRestartPolicyAlways {
			wrong.add("%s: the pod waits for container %s to end, because its restartPolicy is not Always", owner, c.Name)
		}
	}
	for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
		if s := c.SecurityContext; s == nil || s.ReadOnlyRootFilesystem == nil || !*s.ReadOnlyRootFilesystem {
			wrong.add("%s: container %s can write its root file system", owner, c.Name)
		}
		if c.Resources.Requests.Cpu().IsZero() || c.Resources.Requests.Memory().IsZero() || c.Resources.Limits.Memory().IsZero() {
			wrong.add("%s: container %s lacks requests, or a limit of memory", owner, c.Name)
		}
		for _, name := range undefined(c) {
			wrong.add("%s: container %s has no variable %s", owner, c.Name, name)
		}
	}
}

var reference = regexp.MustCompile(`\$\(([A-Z_]+)\)`)

// undefined returns the variables that the container's arguments use but its environment does not define.
func undefined(c corev1.Container) (names []string) {
	for _, arg := range c.Args {
		for _, match := range reference.FindAllStringSubmatch(arg, -1) {
			if !slices.ContainsFunc(c.Env, func(v corev1.EnvVar) bool { return v.Name == match[1] }) {
				names = append(names, match[1])
			}
		}
	}
	return names
}

// flagsOf returns a container's arguments of the form --flag=value, by flag.
func flagsOf(c corev1.Container) map[string]string {
	flags := map[string]string{}
	for _, arg := range c.Args {
		if name, value, ok := strings.Cut(arg, "="); ok {
			flags[name] = value
		}
	}
	return flags
}

func (m *manifests) budgetRules(wrong *problems) {
	b := m.budgets[0]
	s, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
	if err != nil || !s.Matches(labels.Set(m.members[0].Spec.Template.Labels)) || s.Matches(labels.Set(m.workers[0].Spec.Template.Labels)) {
		wrong.add("the disruption budget isn't the members'")
	}
	if b.Spec.MaxUnavailable == nil || *b.Spec.MaxUnavailable != intstr.FromInt32(1) {
		wrong.add("the disruption budget doesn't take one member at a time")
	}
	if p := b.Spec.UnhealthyPodEvictionPolicy; p == nil || *p != policyv1.AlwaysAllow {
		wrong.add("a member that isn't ready holds up a drain")
	}
}

func (m *manifests) otherRules(wrong *problems) {
	var policies []*networkingv1.NetworkPolicy
	for _, o := range m.others {
		switch o := o.(type) {
		case *autoscalingv2.HorizontalPodAutoscaler:
			if o.Spec.ScaleTargetRef.Kind == "StatefulSet" {
				wrong.add("%s: members are voters, their number is an operator's choice", o.Name)
			}
		case *networkingv1.NetworkPolicy:
			policies = append(policies, o)
		default:
			wrong.add("nothing checks a %T", o)
		}
	}
	policyRules("members", &m.members[0].Spec.Template, policies, wrong)
	policyRules("workers", &m.workers[0].Spec.Template, policies, wrong)
}

// policyRules checks that one network policy selects the pods, and that it opens exactly the ports of their main container.
func policyRules(owner string, pod *corev1.PodTemplateSpec, policies []*networkingv1.NetworkPolicy, wrong *problems) {
	policies = slices.DeleteFunc(slices.Clone(policies), func(p *networkingv1.NetworkPolicy) bool {
		s, err := metav1.LabelSelectorAsSelector(&p.Spec.PodSelector)
		return err != nil || !s.Matches(labels.Set(pod.Labels))
	})
	if len(policies) != 1 {
		wrong.add("%d network policies select the %s", len(policies), owner)
		return
	}
	open := map[string]bool{}
	for _, rule := range policies[0].Spec.Ingress {
		for _, p := range rule.Ports {
			open[p.Port.String()] = true
		}
	}
	for _, p := range pod.Spec.Containers[0].Ports {
		if !open[p.Name] {
			wrong.add("the network policy shuts port %s", p.Name)
		}
		delete(open, p.Name)
	}
	for name := range open {
		wrong.add("the network policy opens port %s of the %s", name, owner)
	}
}
