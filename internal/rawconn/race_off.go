//go:build !race && linux

package rawconn

func noteRead([]byte)    {}
func noteWrite([][]byte) {}
