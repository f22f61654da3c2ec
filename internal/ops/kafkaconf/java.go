package kafkaconf

import (
	"maps"
	"strings"
)

// javaVariables have options for a broker's JVM: Java reads the first two and the last, and Kafka's scripts pass on the others.
var javaVariables = strings.Fields("JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS KAFKA_HEAP_OPTS KAFKA_JVM_PERFORMANCE_OPTS KAFKA_JMX_OPTS KAFKA_OPTS EXTRA_ARGS _JAVA_OPTIONS")

// JavaProperties returns the system properties that a broker gets from its environment and its command line, and the security
// properties of the file that they name.
func JavaProperties(around ProviderInputs, commandLine ...string) Properties {
	var words []string
	for _, name := range javaVariables {
		value, _ := around.LookupEnv(name)
		words = append(words, strings.Fields(value)...)
	}

	all := Properties{}
	for _, word := range append(words, commandLine...) {
		if property, is := strings.CutPrefix(strings.Trim(word, `"'`), "-D"); is {
			name, value, _ := strings.Cut(property, "=")
			all[name] = strings.Trim(value, `"'`)
		}
	}

	if file := all.JavaSecurityFile(); file != "" {
		raw, _ := around.ReadFile(file) // Java ignores a missing file too
		entries, _ := Parse(raw)
		maps.Copy(all, Collect(entries))
	}
	return all
}

// JavaSecurityFile returns the file of security properties that a JVM's properties name, or "".
func (p Properties) JavaSecurityFile() string {
	// A second equals sign replaces Java's own file instead of adding to it.
	return strings.TrimPrefix(strings.TrimPrefix(p["java.security.properties"], "="), "file:")
}
