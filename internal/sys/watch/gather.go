package watch

import "sync"

// Gather calls ask for all keys at once, and returns the answers by key.
func Gather[K comparable, V any](keys []K, ask func(K) V) map[K]V {
	answers := make(map[K]V, len(keys))
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, key := range keys {
		wg.Go(func() {
			answer := ask(key)
			mu.Lock()
			defer mu.Unlock()
			answers[key] = answer
		})
	}
	wg.Wait()
	return answers
}
