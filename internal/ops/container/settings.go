package container

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"

	"lockstep/internal/ops/kafkaconf"
)

const (
	keyLogDirs   = "log.dirs"
	keyZooKeeper = "zookeeper.connect"
	keyRoles     = "process.roles"
)

// scriptVariable matches variables that configure the images' start scripts, not Kafka.
var scriptVariable = regexp.MustCompile(`^KAFKA_(VERSION|URL|HOME|DATA|OPTS|CREATE_TOPICS|\w+_OPTS|(TOOLS_)?LOG4J_\w+|(JMX|REST|CUB)_\w+|SSL_\w+_(FILENAME|CREDENTIALS))$`)

// settingFor returns the Kafka setting that an environment variable sets, or "" if the variable is not a setting.
func (img *imageFamily) settingFor(variable string) string {
	name, ok := strings.CutPrefix(variable, img.prefix)
	if !ok || scriptVariable.MatchString(variable) {
		return ""
	}
	name = strings.ToLower(name)
	switch {
	case img.usesEscapes:
		return strings.NewReplacer("___", "-", "__", "_", "_", ".").Replace(name)
	case img.takesOverrides:
		return strings.NewReplacer("sasl_ssl", "sasl_ssl", "sasl_plaintext", "sasl_plaintext", "_", ".").Replace(name)
	}
	return strings.ReplaceAll(name, "_", ".")
}

// variableFor returns the environment variable that sets a Kafka setting.
func (img *imageFamily) variableFor(key string) (string, error) {
	escaper := strings.NewReplacer(".", "_")
	if img.usesEscapes {
		escaper = strings.NewReplacer("-", "___", "_", "__", ".", "_")
	}
	name := img.prefix + strings.ToUpper(escaper.Replace(key))
	if img.settingFor(name) != key {
		return "", fmt.Errorf("the broker needs the setting %q, and its image has no variable for that name: rename the setting, "+
			"or the listener that it names", key)
	}
	return name, nil
}

// aliasesFor returns every variable of the container that sets key.
func (b *Broker) variablesFor(key string) (names []string) {
	img := b.family()
	for name := range b.Env {
		if img.settingFor(name) == key || img.aliases[name] == key {
			names = append(names, name)
		}
	}
	return names
}

// Settings returns the settings that the broker is started with, as far as they are known.
func (b *Broker) Settings() (settings kafkaconf.Properties, err error) {
	img := b.family()
	invocation := b.invocation()
	if img.flags != nil {
		return b.flagSettings()
	}
	switch {
	case b.docker != nil && b.docker.settings != nil:
		settings = maps.Clone(b.docker.settings)
		// The images' start scripts also write variables into the file that are not Kafka settings.
		maps.DeleteFunc(settings, func(key, _ string) bool {
			return scriptVariable.MatchString(apache.prefix + strings.ToUpper(strings.ReplaceAll(key, ".", "_")))
		})
	case invocation != nil && invocation.isDirect:
		settings, err = b.settingsFromFile(invocation.propertiesFile())
	default:
		settings, err = b.imageSettings()
	}
	if err != nil {
		return nil, err
	}
	if invocation != nil {
		maps.Copy(settings, invocation.overrides())
	}
	if settings[keyRoles] != "" {
		delete(settings, keyZooKeeper)
	}
	// _{...} is a placeholder that the start script expands. The running broker reports the real value.
	if strings.Contains(settings[kafkaconf.KeyAdvertised], "_{") {
		delete(settings, kafkaconf.KeyAdvertised)
	}
	if _, _, err := settings.Listeners(); err != nil {
		if b.knownFamily() == nil && b.docker == nil {
			err = fmt.Errorf("%w; if the image provides this setting, run init while the broker runs, without --offline", err)
		}
		return nil, fmt.Errorf("the settings of the container %q: %w", b.Service, err)
	}
	return settings, nil
}

// settingsFromFile reads the properties file named in a custom command. If it cannot be read, Kafka's sample file is assumed.
func (b *Broker) settingsFromFile(file string) (kafkaconf.Properties, error) {
	settings, err := b.readSettings(b.absPath(file))
	switch {
	case !errors.Is(err, fs.ErrNotExist):
		return settings, err
	case strings.Contains(file, "kraft"):
		return maps.Clone(sampleSettings), nil
	}
	return kafkaconf.Properties{keyZooKeeper: "localhost:2181"}, nil
}

func (b *Broker) readSettings(file string) (kafkaconf.Properties, error) {
	if file == "" {
		return nil, fs.ErrNotExist
	}
	raw, err := b.ReadFile(file)
	if err != nil {
		return nil, err
	}
	entries, err := kafkaconf.Parse(raw)
	if err != nil {
		return nil, fmt.Errorf("%s of the container %q: %w", file, b.Service, err)
	}
	return kafkaconf.Collect(entries), nil
}

// imageSettings returns the server.properties that the image's start script would generate.
func (b *Broker) imageSettings() (kafkaconf.Properties, error) {
	img := b.family()
	if settings, err := b.readSettings(img.exclusiveFile); !errors.Is(err, fs.ErrNotExist) {
		return settings, err
	}
	settings, err := b.userSettings()
	if err != nil {
		return nil, err
	}
	if settings[keyZooKeeper] == "" && (!img.kraftOnlyIfEmpty || len(settings) == 0) {
		for key, value := range img.kraftDefaults {
			settings[key] = cmp.Or(settings[key], value)
		}
	}
	if strings.Contains(settings[kafkaconf.KeyListeners], "CONTROLLER://") && settings[keyZooKeeper] == "" { // the image may set this
		settings[kafkaconf.KeyControllers] = cmp.Or(settings[kafkaconf.KeyControllers], "CONTROLLER")
	}
	if settings[keyRoles] == "combined" {
		settings[keyRoles] = sampleSettings[keyRoles]
	}
	if img.derivesSettings {
		b.addDerived(settings)
	}
	if img.fixedLogDir {
		delete(settings, keyLogDirs)
		delete(settings, "log.dir")
	}
	return settings, nil
}

// userSettings returns the settings that the user gave, in the mounted file and in variables.
func (b *Broker) userSettings() (kafkaconf.Properties, error) {
	img := b.family()
	settings, err := b.readSettings(img.baseFile)
	if errors.Is(err, fs.ErrNotExist) {
		settings = kafkaconf.Properties{}
		err = nil
	}
	if err != nil {
		return nil, err
	}
	set := func(key, variable string) {
		// The images copy the value verbatim into a properties file, so parse it as a property.
		if entries, err := kafkaconf.Parse([]byte("key=" + strings.ReplaceAll(b.Env[variable], "\n", " "))); err == nil && key != "" {
			settings[key] = kafkaconf.Collect(entries)["key"]
		}
	}
	variables := slices.Sorted(maps.Keys(b.Env))
	for _, variable := range variables {
		set(img.settingFor(variable), variable)
	}
	for _, variable := range variables {
		set(img.aliases[variable], variable)
	}
	return settings, nil
}

var advertisedHost = regexp.MustCompile(`://[^:]*:`)

// addDerived adds the settings that the Apache and Confluent start scripts derive from other variables.
func (b *Broker) addDerived(settings kafkaconf.Properties) {
	if advertised := b.Env["KAFKA_ADVERTISED_LISTENERS"]; b.Env["KAFKA_LISTENERS"] == "" && advertised != "" {
		settings[kafkaconf.KeyListeners] = advertisedHost.ReplaceAllString(advertised, "://0.0.0.0:")
	}
	for _, store := range []string{"keystore", "truststore", "key"} {
		variable := "KAFKA_SSL_" + strings.ToUpper(store)
		if file := b.Env[variable+"_FILENAME"]; file != "" {
			settings["ssl."+store+".location"] = secretsDir + file
		}
		if file := b.Env[variable+"_CREDENTIALS"]; file != "" {
			// An error is ignored here, because opening the store without its password reports one later.
			if password, err := b.ReadFile(secretsDir + file); err == nil {
				settings["ssl."+store+".password"] = strings.TrimSpace(string(password))
			}
		}
	}
}

// ProviderInputs returns the container's variables and files, which the broker's config providers read.
func (b *Broker) ProviderInputs() kafkaconf.ProviderInputs {
	return kafkaconf.ProviderInputs{ReadFile: b.ReadFile, LookupEnv: func(name string) (string, bool) {
		value, set := b.Env[name]
		return value, set
	}}
}

// ClusterID returns the id with which the image formats the broker's storage, or "" if no variable sets it.
func (b *Broker) ClusterID() string {
	return cmp.Or(b.Env["CLUSTER_ID"], b.Env["KAFKA_KRAFT_CLUSTER_ID"], b.Env["KAFKA_CLUSTER_ID"])
}

const jaasOption = "-Djava.security.auth.login.config="

var jaasFile = regexp.MustCompile(regexp.QuoteMeta(jaasOption) + `["']?([^\s"']+)`)

// JavaProperties returns the properties of the broker's JVM, as far as they are known.
func (b *Broker) JavaProperties() kafkaconf.Properties {
	if b.docker != nil {
		return kafkaconf.JavaProperties(b.ProviderInputs(), strings.Fields(b.docker.kafkaCommand)...)
	}
	return kafkaconf.JavaProperties(b.ProviderInputs())
}

// JAAS returns the text of the broker's JAAS file, or "" if it has none.
func (b *Broker) JAAS() (string, error) {
	options := strings.Join([]string{b.Env["KAFKA_OPTS"], b.Env["JAVA_TOOL_OPTIONS"], b.Env["KAFKA_HEAP_OPTS"]}, " ")
	if b.docker != nil {
		options = b.docker.kafkaCommand + " " + options
	}
	found := jaasFile.FindStringSubmatch(options)
	if found == nil {
		return "", nil
	}
	raw, err := b.ReadFile(b.absPath(found[1]))
	return string(raw), err
}

// HasUnknownSASLSettings reports whether the image's script generates SASL settings that are missing from Settings.
func (b *Broker) HasUnknownSASLSettings() bool {
	return b.family().takesOverrides && (b.docker == nil || b.docker.settings == nil)
}
